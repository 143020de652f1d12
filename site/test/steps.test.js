import assert from "node:assert/strict";
import { test } from "node:test";
import { readText, ROOT } from "../tools/paths.js";
import { stepsIn } from "../tools/steps.js";

const START = readText(ROOT, "docs/learn/start.md");

test("each task's steps are the first list of its section, without markup", () => {
  const list = "- A *round* of [gossip](x.md) has\n  `a * b`.\n- **Stop.**\n\nText.\n\n- Another list.\n";
  assert.deepEqual(stepsIn(START.replace("## 2. Rounds\n", `$&\n${list}`)).rounds, ["A round of gossip has `a * b`.", "Stop."]);
});

test("a renamed section fails the build", () => {
  assert.throws(() => stepsIn(START.replace("## 3. Failure", "## Three")), /3\. failure/);
});
