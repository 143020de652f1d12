// A browser leaves a window of about 1366×650 on a common laptop.

import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { readText, SITE } from "../../tools/paths.js";
import { IS_FIREFOX } from "../../tools/visitor.js";
import { example, expectVerdict, inOldBrowser, page, user } from "./support.js";

const AXE = readText(join(SITE, "node_modules/axe-core/axe.min.js"));

async function expectInSight(...selectors) {
  for (const selector of selectors) {
    const { top, bottom } = await page.$eval(selector, (it) => it.getBoundingClientRect().toJSON());
    assert.ok(top >= 0 && bottom > top && bottom <= 650, `${selector} lies from ${top} to ${bottom}`);
  }
  const lines = await page.$eval(".cm-scroller", (it) => (it.clientHeight - 4) / parseFloat(getComputedStyle(it).lineHeight));
  assert.ok(lines >= 24, `the editor has ${lines} lines`);
}

async function expectAccessible() {
  const stage = await (await page.$("#theater iframe"))?.contentFrame();
  for (const frame of stage ? [stage, page] : [page]) await frame.evaluate(AXE);
  const { violations } = await page.evaluate(() => globalThis.axe.run({ exclude: "#sandbox" }));
  assert.deepEqual(violations.flatMap(({ id, nodes }) => nodes.map(({ target }) => `${id}: ${target}`)), []);
}

/** The controls of the top row that have no width, or reach into their right neighbor. A narrow window has no such row. */
function crampedControls() {
  if (getComputedStyle(document.body).display !== "grid") return [];
  const controls = [...document.querySelectorAll("#top h1, #top .buttons > *, #tasks button, #actions button, #loading > *")];
  const boxes = controls
    .filter((it) => getComputedStyle(it).position !== "absolute")
    .map((it) => ({ name: it.id || it.textContent, ...it.getBoundingClientRect().toJSON() }))
    .sort((one, other) => one.left - other.left);
  return boxes.filter(({ width, right }, at) => width < 1 || right > (boxes[at + 1]?.left ?? innerWidth) + 0.5).map(({ name }) => name);
}

export function laptop() {
  test("while Python starts, the top row has room for its controls, also with a large font", () => inOldBrowser("", async (other) => {
    // This tab never starts Python, so the progress bar stays once the test has shown it.
    await other.sees("#unsupported:not([hidden])");
    await other.page.$eval("#loading", (it) => (it.hidden = false));
    await other.page.$eval("#loading-text", (it) => (it.textContent = "Starting Python"));
    const cramped = [];
    const tryWidths = async (font) => {
      for (let width = 960; width <= 1920; width += 40) {
        await other.page.setViewport({ width, height: 1080 });
        cramped.push(...(await other.page.evaluate(crampedControls)).map((name) => `${name} at ${width} px with ${font}`));
      }
    };
    await tryWidths("the default font");
    if (!IS_FIREFOX) {
      await (await other.page.createCDPSession()).send("Page.setFontSizes", { fontSizes: { standard: 20 } });
      await tryWidths("a large font");
    }
    assert.deepEqual(cramped, []);
  }));

  test("on a laptop, a task's steps are in sight, and a guest and the search leave the editor its lines", async () => {
    await page.setViewport({ width: 1366, height: 650 });
    await page.click("#task-failure");
    await page.click("#starter");
    await page.focus(".cm-content");
    await user.pressWithControl("f");
    await expectInSight("#steps", ".cm-search", "#check");
    await page.click("#leave");
  });

  test("on a laptop, the story and its buttons are in sight below the first task's steps", async () => {
    await page.click("#task-fanout");
    await page.click("#starter");
    await page.click("#why");
    await page.click("#idea");
    await user.stage();
    await expectInSight("#steps", "#theater", "#story");
    await expectAccessible();
    await page.click("#story-close");
    await page.click("#leave");
  });

  test("on a laptop, the figures, the question, and the next task are in sight", async () => {
    await expectVerdict("fanout", example("fanout", ["K = 2", "K = 3"]), "pass", /Passed/i);
    await user.figures();
    await expectInSight("#verdict", "#reading", "#try", "#table", "#chance", "#charts", "#next");
    await expectAccessible();
  });

  test("on a laptop, a failure's sentence and evidence are in sight", async () => {
    await expectVerdict("fanout", example("fanout", [" if peer != source]", "]"]), "fail", /where it came from/);
    await user.stage();
    await expectInSight("#verdict", "#failure");
    await expectAccessible();
  });

  test("on a laptop, a crash in Play is marked, and the findings are in sight", async () => {
    await page.click("#task-failure");
    await user.paste(example("failure", ['values.append(body["message"])', 'values.append(body["mesage"])']));
    await page.click("#play");
    const stage = await user.stage();
    await stage.type("#command", "n1 broadcast 1\n");
    await user.sees("#verdict-title", "KeyError: 'mesage'");
    await user.sees(".marked", "mesage");
    await expectInSight("#verdict", "#theater", "#stderr");
    assert.ok(await stage.$eval("#observations", (it) => it.getBoundingClientRect().bottom <= innerHeight));
    await expectAccessible();
    await page.click("#stop");
  });
}
