import assert from "node:assert/strict";
import { test } from "node:test";
import { example, page, slowTest, user } from "./support.js";

export function playing() {
  test("Play runs a live cluster, and shows its stderr as text", async () => {
    await user.paste(example("rounds", ['merge([body["message"]])', 'merge([body["message"]]); print("<b>got</b>", values, file=sys.stderr)']));
    await page.click("#play");
    const stage = await user.stage();
    await stage.select("#speed", "0");
    await stage.type("#command", "n2 broadcast 42\n");
    await user.sees("#stderr-lines", "n2  <b>got</b> [42]");
    await user.sees("#values", "at 5 of 5 nodes", stage);
    await stage.click("#hold");
    await user.sees("#faults", "timers frozen", stage);
    await page.click("#stop");
    assert.equal((await user.verdict()).kind, "stopped");
  });

  test("Play explains a program that needs real time", async () => {
    await user.paste("open(0)");
    await page.click("#play");
    assert.match((await user.verdict()).text, /can’t run your program.*stdin a second time\./s);
  });

  slowTest("each experiment runs to its end with a solution", async () => {
    for (const task of ["fanout", "rounds", "failure", "hybrid"]) {
      await page.click(`#task-${task}`);
      await page.$eval("#try-solution", (it) => it.click());
      const stage = await user.stage();
      await stage.select("#speed", "0");
      await stage.$eval("[data-tab=log]", (it) => it.click());
      await user.sees("#log", "> show", stage);
    }
  });
}
