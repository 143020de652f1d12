import assert from "node:assert/strict";
import { test } from "node:test";
import { Drafts } from "../src/page/drafts.js";
import { readCode } from "../src/page/submission.js";

const draftsIn = (items) => new Drafts(() => ({ getItem: (key) => items[key] ?? null, setItem: (key, text) => (items[key] = text) }));

test("a draft of version 1 keeps opening, and each task has its own", () => {
  const items = { "gossiper-draft-rounds": '{"version":1,"code":"old"}' };
  assert.equal(draftsIn(items).save("fanout", ""), undefined);
  assert.deepEqual(["fanout", "rounds", "hybrid"].map((task) => draftsIn(items).load(task)), ["", "old", undefined]);
});

test("the draft of a newer version is never overwritten", () => {
  const items = { "gossiper-draft-rounds": '{"version":2,"files":{}}' };
  assert.match(draftsIn(items).save("rounds", "mine"), /another version/);
  assert.equal(items["gossiper-draft-rounds"], '{"version":2,"files":{}}');
});

test("without storage, a draft lasts as long as the page, and the user hears why", () => {
  const drafts = new Drafts(() => assert.fail("the browser denies access"));
  assert.match(drafts.save("rounds", "mine"), /full or turned off/);
  assert.deepEqual([drafts.load("rounds"), drafts.lastTask], ["mine", "fanout"]);
});

test("a file must be Python in UTF-8, within the limit", async () => {
  assert.equal(await readCode(new File(["\ufeffpass"], "main.py.txt")), "pass");
  await assert.rejects(readCode(new File([""], "main.go")), /isn’t a Python file/);
  await assert.rejects(readCode(new File([Buffer.from("\ufeffpass", "utf16le")], "main.py")), /UTF-8/);
  await assert.rejects(readCode(new File(["x".repeat(200_000)], "main.py")), /128 KiB/);
});
