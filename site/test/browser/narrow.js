// In a window below 960 px, the results stand above the editor, and grow while the user looks at them.

import assert from "node:assert/strict";
import { test } from "node:test";
import { example, isInView, page, user } from "./support.js";

/** Scrolls to the editor, and presses Ctrl+Enter there. */
async function checkFromEditor(t, width, code) {
  const before = page.viewport();
  t.after(() => page.setViewport(before));
  await page.setViewport({ width, height: 760 });
  await page.$eval("#task-fanout", (it) => it.click());
  await user.paste(code);
  await page.$eval("#desk", (it) => it.scrollIntoView({ behavior: "instant" }));
  await user.pressWithControl("Enter");
}

/** The browser corrects the scroll position when it lays out a frame. */
const nextFrames = () => page.evaluate(() => new Promise((drawn) => requestAnimationFrame(() => requestAnimationFrame(drawn))));

const BACK_TO_SOURCE = example("fanout", [" if peer != source]", "]"]);

export function narrow() {
  test("on a phone, a failure is in view after Check", async (t) => {
    await checkFromEditor(t, 390, BACK_TO_SOURCE);
    assert.equal((await user.verdict()).kind, "fail");
    await user.stage();
    await nextFrames();
    assert.ok(await isInView("#verdict-title"));
  });

  test("in half of a laptop's screen, a pass stays in view while its figures arrive", async (t) => {
    await checkFromEditor(t, 900, example("fanout", ["K = 2", "K = 5"]));
    assert.equal((await user.verdict()).kind, "pass");
    await user.figures();
    await nextFrames();
    assert.ok(await isInView("#verdict-title"));
  });
}
