import assert from "node:assert/strict";
import { test } from "node:test";
import { example, expectVerdict, page, slowTest, user } from "./support.js";

const MERGE = 'merge([body["message"]])';
const atBroadcast = (line) => example("rounds", [MERGE, `${MERGE}\n            ${line}`]);

async function expectRecovery() {
  await expectVerdict("rounds", "1 / 0", "fail", /ZeroDivisionError/);
  // Firefox reports the forced end of a worker as an error.
  user.errors = user.errors.filter((it) => it.message !== "uncaught exception: undefined");
}

export function accidents() {
  test("a syntax error is marked", async () => {
    await expectVerdict("rounds", "import sys\nif sys\n", "fail", /SyntaxError/);
    await user.sees(".marked", "if sys");
  });

  test("a program that the page can't run gets a reason, and no verdict", async () => {
    for (const [code, reason] of [
      ["import numpy", /no module numpy/],
      ["import signal; signal.setitimer(0, 1)", /signal.setitimer/],
      ["import subprocess; subprocess.run('true')", /another process/],
      ["import random; random.choice(range(10**10))", /32 bits/],
      ["data = bytearray(300 << 20)", /256 MiB of memory/],
      ["open('log', 'w').truncate(1 << 30)", /96 MiB/],
      [example("rounds", ["in sys.stdin", "in open(0)"]), /stdin a second time/],
    ]) assert.deepEqual((await expectVerdict("rounds", code, "refused", reason)).rules, {});
  });

  slowTest("the limit on memory counts the nodes that run together, and not all that have run", async () => {
    await expectVerdict("fanout", `pad = b"x" * (50 << 20)\n${example("fanout")}`, "pass", /keeps every rule/);
    await expectVerdict("fanout", `pad = b"x" * (200 << 20)\n${example("fanout")}`, "refused", /together need more than 1024 MiB/);
  });

  slowTest("a node can have 1,500 threads", async () => {
    const code = "import threading as t\nfor _ in range(1500): t.Thread(target=t.Event().wait, daemon=True).start()\nraise KeyError(t.active_count())";
    await expectVerdict("rounds", code, "fail", /KeyError: 1501/);
  });

  test("Stop ends even a loop within C code", async () => {
    await user.paste("any(iter(int, 1))");
    await page.click("#check");
    await user.sees("#verdict-texts", "Playing the samples");
    await page.click("#stop");
    assert.equal((await user.verdict()).kind, "stopped");
    await expectRecovery();
  });

  slowTest("an endless loop in the search is marked", async () => {
    await expectVerdict("rounds", atBroadcast("while len(values) > 4: pass"), "endless", /busy loop/);
    await user.sees(".marked", "while len(values) > 4");
  });

  test("an endless loop in a sample is marked", async () => {
    await expectVerdict("fanout", example("starter", ["reply(messages=values)", "while True: pass"]), "fail", /busy loop at main\.py:\d+.*while True: pass/);
    await user.sees(".marked", "while True: pass");
  });

  slowTest("a loop within C code is ended and explained", async () => {
    await expectVerdict("rounds", "any(iter(int, 1))", "endless", /built-in function/);
    await expectRecovery();
  });

  slowTest("endless output is ended", () => expectVerdict("rounds", "while True: print('x' * 9999)", "fail", /prints|stdout/));
}
