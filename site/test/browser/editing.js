import assert from "node:assert/strict";
import { test } from "node:test";
import { dropFile, inOldBrowser, page, user } from "./support.js";

const shown = () => user.text(".cm-content");

export function editing() {
  test("the page opens on a moving cluster and on the starter", async () => {
    await user.sees("#values", "at 16 of 16 nodes", await user.stage());
    assert.match(await shown(), /A starter.*press Check/);
    await user.paste("edited = 1");
    assert.equal(await page.$("#theater iframe, #story:not([hidden])"), null);
  });

  test("each task keeps its undo history", async () => {
    await user.paste("pasted_into_the_wrong_task = 1");
    await page.click("#task-rounds");
    await page.click("#task-fanout");
    await page.focus(".cm-content");
    await user.pressWithControl("z");
    assert.doesNotMatch(await shown(), /wrong_task/);
    await user.pressWithControl("y");
    assert.match(await shown(), /wrong_task/);
  });

  test("the search finds a word that is out of sight", async () => {
    await user.paste(`needle = 1\n${"x = 0\n".repeat(500)}`);
    await user.pressWithControl("f");
    await page.keyboard.type("needle\n");
    await user.sees(".cm-searchMatch-selected", "needle");
    await page.keyboard.press("Escape");
    assert.equal(await page.$(".cm-search"), null);
  });

  test("a link from the manual opens its task", async () => {
    await page.evaluate(() => location.assign("#task=failure"));
    await user.sees("#task-failure[aria-pressed=true]");
    assert.match(await user.text("#steps"), /pending, including those in timed_out/);
    await page.click("#task-fanout");
  });

  test("a solution and a dropped file replace the draft only on request, and that can be undone", async () => {
    await user.paste("mine = 1");
    await page.click("#solution");
    assert.match(await shown(), /Task 1/);
    await user.paste("changed = 1");
    page.once("dialog", (question) => question.dismiss());
    await page.click("#task-rounds");
    assert.equal(await shown(), "changed = 1");
    page.once("dialog", (question) => question.accept());
    await page.click("#leave");
    assert.equal(await shown(), "mine = 1");
    await dropFile("dropped = 2");
    await user.sees("#guest:not([hidden])", "your file main.py");
    await page.click("#adopt");
    assert.equal(await shown(), "dropped = 2");
    await user.pressWithControl("z");
    assert.equal(await shown(), "mine = 1");
  });

  test("a new line is indented like the pasted program", async () => {
    for (const unit of ["\t", "  ", "    "]) {
      await user.paste(`def f():\n${unit}if 1:`);
      await page.keyboard.type("\nx");
      assert.equal(await user.text(".cm-line:last-child"), `${unit}${unit}x`);
    }
  });

  test("too much code is refused, and the keyboard can leave the editor", async () => {
    await user.paste("x".repeat(200_000));
    assert.match(await user.text("#notice"), /128 KiB/);
    await page.keyboard.press("Escape");
    await page.keyboard.press("Tab");
    assert.equal(await page.evaluate(() => document.activeElement.id), "check");
    await page.click("#notice button");
  });

  test("an old browser is told how to install gossiper, and drafts reach a new tab and come back", async () => {
    await user.paste("first = 1");
    await inOldBrowser("", async (other) => {
      assert.match(await other.text("#unsupported:not([hidden])"), /JSPI.*pipx install/s);
      assert.equal(await other.text(".cm-content"), "first = 1");
      await other.paste("second = 2");
      await other.page.setViewport({ width: 360, height: 700 });
      assert.ok(await other.page.evaluate(() => document.documentElement.scrollWidth <= innerWidth));
    });
    await user.sees(".cm-content", "second = 2");
  });

  test("a shared program leaves the draft alone, and runs only after a click", async () => {
    await page.click("#task-hybrid");
    await user.paste("raise KeyError('shared')");
    await page.click("#share");
    await user.sees("#sharing[open]", "gives your solution away");
    const link = await page.$eval("#link", (it) => it.value);
    await page.keyboard.press("Escape");
    await user.paste("draft = 3");
    await page.click("#task-fanout");
    await page.evaluate((url) => location.assign(url), link);
    await user.sees("#guest:not([hidden])", "comes from a link");
    assert.ok(await page.$("#verdict[hidden]"));
    await user.pressWithControl("Enter");
    assert.match((await user.verdict()).text, /KeyError: 'shared'/);
    await page.click("#leave");
    assert.equal(await shown(), "draft = 3");
  });
}
