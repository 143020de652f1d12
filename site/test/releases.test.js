// The files in `releases` hold what the page of each release has really stored. `tools/record.js` writes them.

import assert from "node:assert/strict";
import { readdirSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { Attempts } from "../src/page/attempts.js";
import { Drafts } from "../src/page/drafts.js";
import { unpack } from "../src/page/link.js";
import { readText, SITE } from "../tools/paths.js";

for (const file of readdirSync(join(SITE, "test/releases"))) {
  const { drafts, lastTask, passes = [], storage, links } = JSON.parse(readText(SITE, "test/releases", file));

  test(`the drafts in ${file} open, and can be edited`, () => {
    const opened = new Drafts(() => ({ getItem: (key) => storage[key] ?? null, setItem: (key, text) => (storage[key] = text) }));
    assert.equal(opened.lastTask, lastTask);
    for (const [task, code] of Object.entries(drafts)) {
      assert.equal(opened.load(task), code);
      assert.equal(opened.save(task, `${code}#`), undefined);
    }
  });

  for (const task of passes) {
    test(`the pass and the figures for ${task} in ${file} open`, () => {
      const opened = new Attempts(() => ({ getItem: (key) => storage[key] ?? null }));
      assert.ok(opened.hasPassed(task, drafts[task]) && opened.isMeasured("figures", task, drafts[task]) && opened.showsExamples);
      assert.deepEqual(["figures", "example"].map((shelf) => opened.of(shelf, task).length), [2, 1]);
    });
  }

  test(`the links in ${file} open`, async () => {
    assert.ok(links.length > 0);
    for (const { fragment, ...submission } of links) assert.deepEqual(await unpack(fragment), submission);
  });
}
