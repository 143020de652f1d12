// Puts the end of a job into words. The checker decides the verdict. This file only withholds a verdict if
// the page itself may have caused the failure.

import { listed } from "play:report.js";
import { cut } from "../text.js";
import { adviceOf, focusOf, marksOf } from "./diagnostic.js";

/** @import { Diagnostic } from "../diagnostic.js" */
/** @import { Ending, Ruling } from "../protocol.js" */
/**
 * @typedef {object} Verdict
 * @property {"running" | "playing" | "pass" | "fail" | "undecided" | "stopped" | "refused" | "endless" | "crashed"} kind
 * @property {string} label
 * @property {string} [rule] The sample or the rule that has failed.
 * @property {string} title
 * @property {string[]} texts
 * @property {import("./editor.js").Mark[]} [marks]
 * @property {number} [line] The line of the program to bring into view.
 * @property {Ruling} [failure]
 */

const INSTALL = "That doesn’t show whether your program is right. Download the program, and check it with the installed program.";
/** The errors that only the browser's CPython raises, by CPython's own words, each with its reason. */
const OWN_ERRORS = {
  "emscripten does not support processes": "it starts another process",
  "too large to convert to C ssize_t": "it needs a length or an index above 2³¹, as in `random.choice(range(10**10))`, and this page’s Python has 32 bits",
  "RecursionError: Stack overflow": "it nests calls more deeply than the browser allows, perhaps in an endless recursion",
  "RuntimeError: reentrant call inside": "two of its threads use one file at the same time",
};

/** @param {string} reason @returns {Verdict} */
const refused = (reason) => ({
  kind: "refused",
  label: "No verdict",
  title: "This page can’t run your program",
  texts: [`The reason: ${reason}.`, INSTALL],
});

/** @param {string} reason @param {number | undefined} line @returns {Verdict} */
const endless = (reason, line) => ({
  kind: "endless",
  label: "No verdict",
  title: "Your program seems to be in an endless loop",
  texts: [
    `The page has stopped a node, because ${reason}.`,
    "A node must get back to waiting for input, or sleep. If the loop is meant to spin, the installed program can check it in real time.",
  ],
  marks: line ? [{ number: line, fact: "was stopped here" }] : [],
  line,
});

/** @param {Diagnostic} diagnostic @returns {Verdict | undefined} */
function pagesOwnFault(diagnostic) {
  const { events, exception, stderr } = diagnostic;
  if (exception?.module) {
    const texts = ["The page runs a single file, with most of Python’s standard library, and without packages. The tasks need no more.", "Correct or remove the import, or check your files with the installed program."];
    return { ...refused(""), title: `This page has no module \`${exception.module}\``, texts, marks: marksOf(diagnostic), line: focusOf(diagnostic) };
  }
  const errors = [...(exception ? [`${exception.name}: ${exception.message}`] : []), ...(stderr?.lines ?? []), ...events.flatMap((it) => (it.kind === "log" ? [it.text] : []))];
  const own = Object.entries(OWN_ERRORS).find(([text]) => errors.some((it) => it.includes(text)));
  return own && refused(own[1]);
}

/** A crash or a stray print would fail any rule, so the rule's name would only mislead. @param {Ruling} failure @returns {Verdict} */
function failed(failure) {
  const { diagnostic, source, name, reason } = failure;
  const label = source === "sample" ? "Failed sample" : "Broken rule";
  if (!diagnostic) return { kind: "fail", label, rule: name, title: reason, texts: [], failure };
  const heading = { crash: { label: "Error" }, output: { label: "Wrong output" }, messages: { label, rule: name }, timer: { label, rule: name } }[diagnostic.topic];
  return { kind: "fail", ...heading, title: diagnostic.headline, texts: adviceOf(diagnostic), marks: marksOf(diagnostic), line: focusOf(diagnostic), failure };
}

/** @param {Ruling[]} rulings @returns {Verdict} */
function passed(rulings) {
  const hasDoubts = rulings.some(({ status, source }) => status === "warning" || (status === "not_reached" && source !== "advice"));
  return { kind: "pass", label: "Passed", title: hasDoubts ? "No rule is broken, but read the notes below" : "Your node keeps every rule of this task", texts: [] };
}

/** @param {Ending} ending @param {Ruling[]} rulings @returns {Verdict} */
export function verdictOf(ending, rulings = []) {
  const failures = rulings.filter((it) => it.status === "fail");
  switch (ending.kind) {
    case "pass":
      return passed(rulings);
    case "fail":
      return failures.map(({ diagnostic }) => diagnostic && pagesOwnFault(diagnostic)).find(Boolean) ?? failed(failures[0]);
    case "not_started": {
      const requests = listed(ending.unknown.map((type) => `\`${type}\``));
      return { kind: "undecided", label: "Not started", title: `Your node doesn’t answer ${requests || "this task’s requests"} yet`, texts: ["The task’s description above says what to answer."] };
    }
    case "undecided":
      return { kind: "undecided", label: "No verdict", title: "Too little has happened to tell", texts: [ending.reason || "Your nodes keep requests waiting. The list below says what was found until then."] };
    case "endless":
      return endless(ending.reason, ending.line ?? undefined);
    case "refused":
      return refused(ending.reason);
    case "crashed":
      return { kind: "crashed", label: "No verdict", title: "The page has failed to run your program", texts: [cut(ending.reason), INSTALL] };
    default:
      return { kind: "stopped", label: "Stopped", title: "Your nodes have been stopped", texts: [] };
  }
}
