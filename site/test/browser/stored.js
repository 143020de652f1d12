// The browser's storage may hold the data of earlier releases, and the work of other tabs.

import assert from "node:assert/strict";
import { readdirSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { readText, SITE } from "../../tools/paths.js";
import { inOldBrowser, isInView, page, user, withStorage } from "./support.js";

/** The cells of each row that are shares of the nodes. Every release has written them alike. */
const sharesIn = (figures) => Object.entries(figures).map(([id, cells]) => [id, cells.filter((it) => it.endsWith("%"))]);

export function stored() {
  for (const file of readdirSync(join(SITE, "test/releases"))) {
    const { drafts, passes = [], figures = {}, storage, links } = JSON.parse(readText(SITE, "test/releases", file));
    test(`the drafts, passes, figures, and a link in ${file} open in the page`, () => withStorage(storage, () => inOldBrowser(links[1].fragment, async (other) => {
      await other.sees("#guest:not([hidden])", "comes from a link");
      assert.equal(await other.text(".cm-line"), links[1].code.split("\n")[0]);
      await other.page.click("#task-failure");
      assert.equal(await other.text(".cm-content"), drafts.failure.replace("\n", ""));
      assert.deepEqual(await other.page.$$eval("#tasks [data-passed]", (tabs) => tabs.map((it) => it.id)), passes.map((it) => `task-${it}`));
      await other.page.click("#task-fanout");
      const shown = await other.figures();
      assert.deepEqual(sharesIn(shown), sharesIn(figures));
      assert.doesNotMatch(await other.text("#figures"), /undefined|NaN|can’t be shown|last edit/);
      if (file !== "0.8.0.json") return;
      // That release knew neither the empty replies, nor whether the nodes had fallen silent.
      assert.deepEqual([shown.fanout[2], shown.fanout[4]], ["not in the run", "28 in all"]);
      assert.ok(await other.page.$("#measure:not([hidden])"));
    })));
  }

  test("a page that Back restores shows the newer draft, although it got no storage event", () => withStorage({ "gossiper-task": "rounds" }, () => inOldBrowser("", async (other) => {
    await other.paste("older = 1");
    // A page gets no event for its own writes, just as a page in Firefox's cache gets none for another tab's.
    await other.page.evaluate(() => {
      localStorage["gossiper-draft-rounds"] = JSON.stringify({ version: 1, code: "newer = 2" });
      dispatchEvent(new PageTransitionEvent("pageshow", { persisted: true }));
    });
    assert.equal(await other.text(".cm-content"), "newer = 2");
  })));

  for (const [name, meanwhile] of [["shows another task", "rounds"], ["shows the same task", "fanout"]]) {
    test(`undo leaves the work of another tab alone, if this tab ${name} meanwhile`, async () => {
      await page.click("#task-fanout");
      await user.paste("mine = 1");
      await page.click(`#task-${meanwhile}`);
      await inOldBrowser("#task=fanout", (other) => other.paste("theirs = 2"));
      await page.waitForFunction(() => localStorage["gossiper-draft-fanout"].includes("theirs"));
      await page.click("#task-fanout");
      await user.sees(".cm-content", "theirs = 2");
      await page.type(".cm-content", "x");
      for (let times = 0; times < 3; times++) await user.pressWithControl("z");
      assert.equal(await page.evaluate(() => JSON.parse(localStorage["gossiper-draft-fanout"]).code), "theirs = 2");
    });
  }

  test("the warning about a full storage leaves Download free, and ends when the draft is saved", () => withStorage({}, () => inOldBrowser("#task=rounds", async (other) => {
    await other.page.evaluate(() => {
      localStorage.filler = "";
      for (let size = 1 << 24; size > 0; size >>= 1) {
        try {
          localStorage.filler += "x".repeat(size);
        } catch {
          // A smaller piece may still fit.
        }
      }
    });
    for (const width of [1366, 960, 390]) {
      await other.page.setViewport({ width, height: 650 });
      await other.paste(`width = ${width}`);
      await other.sees("body", "Press Download");
      // After a resize and a paste, the browser and the editor scroll by themselves, so the test may have to scroll again.
      let areInView = false;
      for (const deadline = Date.now() + 60_000; !areInView && Date.now() < deadline;) {
        await other.page.$eval("#desk", (it) => it.scrollIntoView({ behavior: "instant" }));
        areInView = await isInView("#download", other.page) && await isInView("#unsaved", other.page);
      }
      assert.ok(areInView, `Download or the warning is covered at ${width} px`);
    }
    await other.page.evaluate(() => localStorage.removeItem("filler"));
    await other.paste("saved = 1");
    assert.equal(await other.text("#unsaved"), "");
  })));
}
