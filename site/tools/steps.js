// Reads the steps of each task from docs/learn/start.md, so that the page and the manual can't disagree.

import { TASK_NAMES } from "../src/page/submission.js";

/** The items of the first list below each task's heading. They keep their backticks, and lose other markup. @param {string} markdown */
export function stepsIn(markdown) {
  const sections = markdown.replaceAll("\r\n", "\n").split(/^## /m);
  return Object.fromEntries(TASK_NAMES.map((task, index) => {
    const section = sections.find((it) => it.toLowerCase().startsWith(`${index + 1}. ${task}\n`));
    const list = section?.split("\n\n").find((block) => block.startsWith("- "));
    if (!list) throw new Error(`start.md has no list of steps below a heading "## ${index + 1}. ${task}"`);
    const plain = (/** @type {string} */ step) => step.replace(/(`[^`]*`)|\[([^\]]*)\]\([^)]*\)|\*+/g, "$1$2").replace(/\s+/g, " ").trim();
    return [task, list.split(/^- /m).slice(1).map(plain)];
  }));
}
