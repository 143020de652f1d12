// One browser and one tab for all tests, because Python's start takes longer than most tests.

import assert from "node:assert/strict";
import { test } from "node:test";
import { readText, ROOT } from "../../tools/paths.js";
import { startBrowser, Visitor } from "../../tools/visitor.js";

export const site = await startBrowser();
export const page = await site.browser.newPage();
export const user = new Visitor(page);
await page.goto(site.url);
await user.sees("#loading[hidden]");

/** A test that only `.ci/site release` runs. */
export const slowTest = process.env.SITE_SLOW ? test : test.skip;

/** An example with replacements, each of which is a pair of texts. */
export function example(name, ...changes) {
  return changes.reduce((code, [old, fresh]) => {
    assert.ok(code.includes(old), old);
    return code.replace(old, fresh);
  }, readText(ROOT, `examples/${name}.py`));
}

export async function expectVerdict(task, code, kind, pattern) {
  const verdict = await user.check(task, code);
  assert.equal(verdict.kind, kind, await user.text("#output"));
  assert.match(verdict.text, pattern);
  return verdict;
}

/** The texts of the editor's lines that have a mark. */
export const marked = (selector) => page.$$eval(`.cm-line:is(${selector})`, (lines) => lines.map((it) => it.textContent.trim()));

/** Lets the storage hold only these items for a while. */
export async function withStorage(items, use) {
  const swap = (items) => {
    const before = { ...localStorage };
    localStorage.clear();
    Object.assign(localStorage, items);
    return before;
  };
  const before = await page.evaluate(swap, items);
  await use().finally(() => page.evaluate(swap, before));
}

/** Whether the middle of an element is in the window, and nothing covers it. */
export const isInView = (selector, within = page) => within.$eval(selector, (it) => {
  const { x, y, width, height } = it.getBoundingClientRect();
  return it.contains(document.elementFromPoint(x + width / 2, y + height / 2));
});

/** Drops a file on the editor. */
export const dropFile = (code) => page.$eval(".cm-content", (editor, code) => {
  const dataTransfer = { files: [new File([code], "main.py")] };
  editor.dispatchEvent(Object.assign(new Event("drop", { bubbles: true, cancelable: true }), { dataTransfer }));
}, code);

/** Opens a second tab. Its browser seems to lack JSPI, so it loads no Python. */
export async function inOldBrowser(fragment, use) {
  const other = new Visitor(await site.browser.newPage());
  try {
    await other.page.evaluateOnNewDocument(() => delete WebAssembly.Suspending);
    await other.page.goto(site.url + fragment);
    await use(other);
    assert.deepEqual(other.errors, []);
  } finally {
    await other.page.close();
    await page.bringToFront();
  }
}
