// Shows the result of an action where the operator is looking, however far the page or a dialog is scrolled.

/* global $, say, sentence */

/**
 * Puts a result into the header of the open history, or else at the bottom of the window.
 * @param {"up" | "behind" | "trouble" | ""} tone
 * @param {string} text
 */
export function report(tone, text) {
  const target = $("key-history").open ? "key-result" : "result";
  for (const id of ["key-result", "result"]) say($(id), id === target ? text : "");
  $(target).className = `result ${tone}`;
}

/**
 * Reports that `work` is pending, and then the sentence that it returns, or its error.
 * @param {string} pending
 * @param {() => Promise<string>} work
 * @returns {Promise<void>}
 */
export async function reporting(pending, work) {
  report("behind", pending);
  try {
    report("up", await work());
  } catch (error) {
    report("trouble", sentence(error));
  }
}

/**
 * A result stays until the operator presses the next button. The second click of a double click presses no button,
 * because the first click may have closed a dialog, or moved another button under the pointer.
 * @param {MouseEvent} event
 */
function onClick(event) {
  if (!event.target.closest("button")) return;
  if (event.detail <= 1) return report("", "");
  event.preventDefault();
  event.stopPropagation();
}

document.querySelector("main").addEventListener("click", onClick, { capture: true });
