// Lets the frame behave like a part of the page around it.

import { setTheme } from "play:report.js";
import { frame } from "./embed.js";

const [outer, inner] = [parent.document.documentElement, document.documentElement];

function followTheme() {
  setTheme(outer.dataset.theme ?? "auto");
}

function followSize() {
  inner.style.fontSize = getComputedStyle(outer).fontSize;
  // Beside the editor, the page gives the frame its height. On a phone, the frame is as high as its content.
  const isFitted = getComputedStyle(frame).position === "absolute";
  inner.classList.toggle("fitted", isFitted);
  frame.style.height = isFitted ? "" : `${document.body.offsetHeight + 1}px`;
}

followTheme();
followSize();
frame.addEventListener("theme", followTheme);
new ResizeObserver(() => requestAnimationFrame(followSize)).observe(document.body);
// Otherwise, the browser would open a dropped file instead of the page.
for (const type of /** @type {const} */ (["dragover", "drop"])) {
  addEventListener(type, (event) => {
    event.preventDefault();
    parent.dispatchEvent(new DragEvent(type, { dataTransfer: event.dataTransfer }));
  });
}
