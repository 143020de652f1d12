import assert from "node:assert/strict";
import { test } from "node:test";
import { questionOf } from "../src/page/lessons.js";
import { readText, ROOT } from "../tools/paths.js";
import { allSteps, LESSONS, stepsIn } from "../tools/steps.js";

test("a task's steps are the first list of their section, without markup", () => {
  const list = "- A *round* of [gossip](x.md) has\n  `a * b`.\n- **Stop.**\n\nText.\n\n- Another list.\n";
  assert.deepEqual(stepsIn(`# Title\n\n- An idea.\n\n## The steps\n\n${list}`, "a.md"), ["A round of gossip has `a * b`.", "Stop."]);
});

test("a renamed section fails the build", () => {
  assert.throws(() => stepsIn("## Steps\n\n- One.\n", "a.md"), /a\.md has no list/);
});

test("the steps name every request of their task", () => {
  const requests = { fanout: ["gossip_stats"], rounds: ["gossip_round", "gossip_sync"], failure: ["check_acks", "failure_stats"], hybrid: ["delivery_info", "hybrid_stats"] };
  const steps = allSteps();
  for (const [task, types] of Object.entries(requests)) assert.deepEqual(types.filter((type) => !steps[task].join().includes(type)), [], task);
});

test("each lesson answers the question that the page asks", () => {
  for (const [task, page] of Object.entries(LESSONS)) {
    const quoted = readText(ROOT, `docs/${page}.md`).split("## Try this")[1].match(/(?<=^> ).*/gm);
    assert.equal(quoted.join(" "), questionOf(task));
  }
});
