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

  test("Play keeps its size and loss after an edit, and gives the first two tasks no tree", async () => {
    await page.click("#task-rounds");
    await user.paste(example("rounds"));
    await page.click("#play");
    let stage = await user.stage();
    await stage.select("#count", "3");
    await stage.waitForFunction(() => document.querySelectorAll("#nodes button").length === 3);
    await stage.type("#command", "loss 30%\n");
    await user.sees("#loss-shown", "30 %", stage);
    await user.paste(example("rounds", ["else 1.0", "else 0.5"]));
    await page.click("#play");
    stage = await user.stage();
    await user.sees("#loss-shown", "30 %", stage);
    assert.deepEqual(await stage.$$eval("#count, #topology", (all) => all.map((it) => it.value)), ["3", "none"]);
    await stage.type("#command", "n1 broadcast 1\n");
    await user.sees("#legend li:not([hidden])", "gossip", stage);
    assert.doesNotMatch(await stage.$eval("#legend", (it) => it.innerText), /tree|bypass/);
    await stage.type("#command", "heal\n");
    await stage.waitForFunction(() => document.querySelector("#loss").value === "0");
    await page.click("#stop");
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
