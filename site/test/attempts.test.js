import assert from "node:assert/strict";
import { test } from "node:test";
import { comparing } from "../src/commands.js";
import { Attempts } from "../src/page/attempts.js";
import { readingOf } from "../src/page/lessons.js";
import { TASK_NAMES } from "../src/page/submission.js";

const attemptsIn = (items) => new Attempts(() => ({ getItem: (key) => items[key] ?? null, setItem: (key, text) => (items[key] = text) }));
const comparison = (id) => ({ id, command: ["gossiper", ...comparing("rounds")].join(" ") });

test("a pass belongs to one program of one task, and its own failure takes it back", () => {
  const items = {};
  attemptsIn(items).noteVerdict("rounds", "K = 2", true);
  attemptsIn(items).noteVerdict("rounds", "K = 3", false);
  const passes = () => [["rounds", "K = 2"], ["rounds", "K = 3"], ["fanout", "K = 2"]].map((it) => attemptsIn(items).hasPassed(...it));
  assert.deepEqual(passes(), [true, false, false]);
  attemptsIn(items).noteVerdict("rounds", "K = 2", false);
  assert.deepEqual(passes(), [false, false, false]);
});

test("the last two programs keep their figures, and the storage gets no code", () => {
  const items = {};
  for (const code of ["K = 1", "K = 2", "K = 3", "K = 3"]) attemptsIn(items).add("figures", "rounds", code, comparison(code.at(-1)));
  attemptsIn(items).add("example", "rounds", "K = 4", comparison("4"));
  assert.deepEqual(attemptsIn(items).of("figures", "rounds").map((it) => it.comparison.id), ["3", "2"]);
  assert.doesNotMatch(JSON.stringify(items), /K =/);
});

test("figures from other settings or a newer version aren't shown, and the newer ones aren't overwritten", () => {
  const items = { "gossiper-figures-rounds": '{"version":2}' };
  attemptsIn(items).add("figures", "fanout", "", { command: "gossiper compare main.py --nodes=5" });
  attemptsIn(items).add("figures", "rounds", "", comparison("new"));
  assert.deepEqual(TASK_NAMES.flatMap((task) => attemptsIn(items).of("figures", task)), []);
  assert.equal(items["gossiper-figures-rounds"], '{"version":2}');
});

test("whatever a run lacks, each task's sentence is whole, and claims all nodes only if values reached them", () => {
  const spread = (median) => ({ median });
  const rows = [
    { reached: spread(1), time_ms: spread(300), rounds: spread(3), round_ms: spread(100) },
    { reached: spread(1), time_ms: spread(300), rounds: null, round_ms: null },
    { reached: spread(0.5), time_ms: spread(null), rounds: spread(null), round_ms: spread(9000) },
  ].map((row) => ({ ...row, runs: 1, messages_per_value: spread(30) }));
  for (const task of TASK_NAMES) {
    for (const [calm, split] of rows.flatMap((one) => rows.map((other) => [one, other]))) {
      const cases = [calm, split].map((row) => ({ nodes: 16, rows: [row] }));
      const sentence = readingOf(task, { cases, time_limit_ms: 10_000 }, (_, value) => `${value}`);
      assert.doesNotMatch(sentence, /undefined|null| [ ,.;]/);
      assert.equal(sentence.includes("all 16 nodes"), calm.reached.median === 1, sentence);
    }
  }
});
