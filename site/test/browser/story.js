import assert from "node:assert/strict";
import { test } from "node:test";
import { SCENES } from "../../src/page/scenes.js";
import { TASK_NAMES } from "../../src/page/submission.js";
import { inOldBrowser, page, user, withStorage } from "./support.js";

export function story() {
  test("each scene of the story ends as its text says, and the last one leads to the task", async () => {
    await page.click("#why");
    for (const { title, session } of SCENES) {
      assert.equal(await user.text("#scene-title"), title);
      if (session) {
        const stage = await user.stage();
        await user.sees("#program", session.program, stage);
        await stage.$eval("#scrub", (it) => Object.assign(it, { value: it.max }).dispatchEvent(new Event("input")));
        assert.match(await stage.$eval("#values", (it) => it.textContent), new RegExp(`at ${session.holders} of 16 nodes`));
      } else assert.ok(await page.$eval("#drawing img", (it) => it.naturalWidth > 0 && it.checkVisibility()));
      await page.keyboard.press("Enter");
    }
    assert.equal(await page.$("#theater iframe, #story:not([hidden]), #task:not([open])"), null);
  });

  test("on a phone, the story is on the first screen", async (t) => {
    const laptop = page.viewport();
    t.after(() => page.click("#story-close").finally(() => page.setViewport(laptop)));
    await page.setViewport({ width: 390, height: 760 });
    await page.click("#why");
    assert.ok(await page.$eval("#story", (it) => it.getBoundingClientRect().bottom + scrollY < innerHeight));
  });

  const draft = { "gossiper-draft-fanout": JSON.stringify({ version: 1, code: "unfinished = 1" }) };
  for (const [who, storage, fragment, isTold] of [
    ["a newcomer", {}, "", true],
    ["a student with a draft", draft, "", false],
    ["a student at a later task", { "gossiper-task": "rounds" }, "", false],
    ["a student who follows a lesson's link", {}, "#task=failure", false],
  ]) {
    test(`the page opens on ${isTold ? "the story" : "the task"} for ${who}`, () => withStorage(storage, () => inOldBrowser(fragment, async (other) => {
      assert.equal(await other.page.$eval("#story", (it) => it.checkVisibility()), isTold);
      assert.ok(await other.page.$("#task[open]"));
    })));
  }

  test("each link from the page to the manual has its target", async () => {
    for (const task of TASK_NAMES.toReversed()) {
      await page.click(`#task-${task}`);
      for (const address of await page.$$eval('a[href^="manual/"]', (links) => links.map((it) => it.href))) {
        const [response, id] = [await fetch(address), new URL(address).hash.slice(1)];
        const html = await response.text();
        assert.ok(response.ok && (!id || html.includes(`id="${id}"`)), address);
      }
    }
  });
}
