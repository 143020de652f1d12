// Reads the steps of each task from its lesson, so that the page and the manual can't disagree.

import { readText, ROOT } from "./paths.js";

/** Each task's page in `docs`, without the extension. @type {Record<import("../src/protocol.js").TaskName, string>} */
export const LESSONS = { fanout: "learn/fanout", rounds: "learn/rounds", failure: "learn/tree", hybrid: "learn/hybrid" };

/**
 * The items of the first list below "The steps". They keep their backticks, and lose other markup.
 * @param {string} markdown @param {string} path The lesson's file, which an error names.
 */
export function stepsIn(markdown, path) {
  const section = markdown.replaceAll("\r\n", "\n").split(/^## /m).find((it) => it.startsWith("The steps\n"));
  const list = section?.split("\n\n").find((block) => block.startsWith("- "));
  if (!list) throw new Error(`${path} has no list below a heading "## The steps"; the page takes the task's steps from there`);
  const plain = (/** @type {string} */ step) => step.replace(/(`[^`]*`)|\[([^\]]*)\]\([^)]*\)|\*+/g, "$1$2").replace(/\s+/g, " ").trim();
  return list.split(/^- /m).slice(1).map(plain);
}

export const allSteps = () => Object.fromEntries(Object.entries(LESSONS).map(([task, page]) => {
  const path = `docs/${page}.md`;
  return [task, stepsIn(readText(ROOT, path), path)];
}));
