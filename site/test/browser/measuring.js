import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { test } from "node:test";
import { ROOT } from "../../tools/paths.js";
import { IS_FIREFOX } from "../../tools/visitor.js";
import { dropFile, example, expectVerdict, inOldBrowser, page, slowTest, user } from "./support.js";

const GOSSIPER = resolve(process.env.GOSSIPER ?? join(ROOT, "target/debug/gossiper"));
const WITH_K_4 = example("fanout", ["K = 2", "K = 4"]);
/** It has no timer, and ends at a request that its task lacks. */
const STRICT_FANOUT = example("fanout", ["reply(message)  # This task needs none", "sys.exit(1)  #"]);
const WITHOUT_TIMER = example("failure", ["threading.Thread(target=timer, daemon=True).start()\n", ""]);

/** Runs the command that the page names, and returns its JSON. */
function compareNatively(command, code) {
  const cwd = mkdtempSync(join(tmpdir(), "gossiper-site-"));
  try {
    writeFileSync(join(cwd, "main.py"), code);
    return JSON.parse(execFileSync(GOSSIPER, [...command.split(" ").slice(1), "--json"], { cwd, stdio: ["ignore", "pipe", "ignore"] }));
  } finally {
    rmSync(cwd, { recursive: true });
  }
}

async function measure(task, code) {
  await expectVerdict(task, code, "pass", /Passed/i);
  return user.figures();
}

/** Holds both the page's data and the cells that the user reads against the native command. */
async function expectNativeFigures(task, code) {
  const cells = (await measure(task, code))[task];
  const { cases, ages_ms } = compareNatively(await user.text("#command"), code);
  const { comparison } = await page.evaluate((key) => JSON.parse(localStorage[key]).attempts[0], `gossiper-figures-${task}`);
  assert.deepEqual([comparison.cases, comparison.ages_ms], [cases, ages_ms]);
  const [calm, split] = cases.map(({ rows }) => rows[0]);
  const percent = ({ reached }) => `${Math.round(100 * reached.median)} %`;
  const [messages, replies] = [calm.other_messages_per_value, calm.empty_replies_per_value].map((it) => Math.round(it.median));
  assert.deepEqual([cells[0], cells[1], cells[4], cells[5]], [percent(calm), `${10 * calm.complete.median} of 10`, `${messages} + ${replies}`, percent(split)]);
  assert.ok((await user.text("#reading")).includes(`${messages} messages`));
  return cells;
}

/** Checks the program, and clicks a button as soon as the measurement has begun. */
const clickWhileMeasuring = (selector) => page.evaluate((selector) => new Promise((done) => {
  const figures = document.querySelector("#figures");
  document.querySelector("#check").click();
  new MutationObserver((_, observer) => {
    if (figures.ariaBusy !== "true") return;
    observer.disconnect();
    done(document.querySelector(selector).click());
  }).observe(figures, { attributeFilter: ["aria-busy"] });
}), selector);

const passedTabs = (within = page) => within.$$eval("#tasks [data-passed]", (tabs) => tabs.map((it) => it.id));

export function measuring() {
  let first;

  test("after a pass, the page has the figures of the native command, and sends no request that the task lacks", async () => {
    first = await expectNativeFigures("fanout", STRICT_FANOUT);
    assert.match(await user.text("#method summary"), /16 nodes, 1 run /);
    assert.equal((await page.$$("#charts canvas")).length, 2);
  });

  test("charts that others have replaced leave the memory", { skip: IS_FIREFOX && "only Chromium can list its objects" }, async () => {
    const countCanvases = async () => (await page.queryObjects(await page.evaluateHandle(() => HTMLCanvasElement.prototype))).evaluate((all) => all.length);
    const redraw = () => page.evaluate(() => dispatchEvent(new StorageEvent("storage", { key: "gossiper-figures-fanout" })));
    for (let times = 0; times < 20; times++) await redraw();
    await page.evaluate(() => new Promise((drawn) => requestAnimationFrame(() => requestAnimationFrame(drawn))));
    const count = await countCanvases();
    assert.ok(count < 20, `${count} canvases are alive`);
  });

  test("Stop ends the measurement and leaves the verdict, and the previous attempt stays beside the new one", async () => {
    await user.paste(WITH_K_4);
    assert.ok(!(await passedTabs()).includes("task-fanout"));
    await clickWhileMeasuring("#stop");
    assert.equal((await user.verdict()).kind, "pass");
    assert.deepEqual((await user.figures()).fanout, first);
    await page.click("#measure");
    const { fanout, previous } = await user.figures();
    assert.deepEqual(previous, first);
    assert.ok(parseFloat(fanout[0]) > parseFloat(first[0]) && parseFloat(fanout[4]) > parseFloat(first[4]), `${fanout} against ${first}`);
  });

  test("a measurement gives way to the next click, and is made up for although the draft has changed", async () => {
    const before = await user.figures();
    await user.paste(STRICT_FANOUT);
    await clickWhileMeasuring("#play");
    await user.stage();
    await user.paste(`${WITH_K_4}# edited\n`);
    await page.click("#stop");
    await page.click("#measure");
    assert.deepEqual(await user.figures(), { fanout: first, previous: before.fanout });
    assert.match(await user.text("#measuring"), /before your last edit/);
    assert.deepEqual(await measure("fanout", WITH_K_4), before);
  });

  test("a shown solution gets a row of its own, and the user's figures and pass survive a reload", async () => {
    const own = await user.figures();
    await page.click("#solution");
    await page.click("#check");
    await user.verdict();
    assert.deepEqual(await user.figures(), { fanout: own.fanout, guest: first });
    await inOldBrowser("", async (other) => {
      assert.deepEqual(await other.figures(), own);
      assert.ok((await passedTabs(other.page)).includes("task-fanout"));
    });
    await page.click("#leave");
    await page.click("#next");
    await user.sees("#task-rounds[aria-pressed=true]");
  });

  test("a file keeps its previous attempt when it is opened again, and its pass and figures when it becomes the draft", async () => {
    await page.click("#task-fanout");
    await user.paste("unfinished = 1");
    const measureFile = async (code) => {
      await dropFile(code);
      await user.sees("#guest:not([hidden]) ~ #editor", /K = \d/.exec(code)[0]);
      await page.click("#check");
      assert.equal((await user.verdict()).kind, "pass");
      return user.figures();
    };
    const { guest: before } = await measureFile(WITH_K_4);
    const { guest: after, "guest-previous": shownBefore } = await measureFile(STRICT_FANOUT);
    await page.click("#adopt");
    assert.ok((await passedTabs()).includes("task-fanout"));
    assert.ok(await page.$("#verdict[data-kind=pass]:not([hidden]) #stale[hidden]"));
    assert.deepEqual(await user.figures(), { fanout: after, previous: before });
    assert.deepEqual([shownBefore, after], [before, first]);
    await inOldBrowser("", async (other) => assert.deepEqual((await other.figures()).fanout, after));
  });

  test("a node that looks for timeouts only at check_acks does as well as one with a timer", async () => {
    const cells = await expectNativeFigures("failure", WITHOUT_TIMER);
    assert.deepEqual(cells, ["100 %", "10 of 10", "300 ms", "–", "15 + 15", "50 %", "0 of 10", "never"]);
    assert.ok("fanout" in await user.figures());
  });

  test("slow rounds name their interval, and aren't called never", async () => {
    const { rounds } = await measure("rounds", example("rounds", ["time.sleep(INTERVAL)", "time.sleep(3)"]));
    assert.deepEqual([rounds[2], rounds[7]], ["beyond the run", "beyond the run"]);
    assert.equal(await user.text("tr[data-id=rounds] th"), "Rounds (yours) every 3 s");
  });

  slowTest("the figures for rounds and for the hybrid are those of the native command", async () => {
    for (const task of ["rounds", "hybrid"]) await expectNativeFigures(task, example(task));
  });

  slowTest("one click adds the examples, without their code", async () => {
    const code = await user.text(".cm-content");
    await page.click("#examples");
    const figures = await user.figures();
    assert.deepEqual(["fanout", "rounds", "failure", "hybrid"].map((task) => figures[`example-${task}`][5] === "100 %"), [false, true, false, true]);
    assert.equal(await user.text(".cm-content"), code);
    await page.click("#examples");
  });
}
