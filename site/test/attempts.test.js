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

test("whatever a run lacks, each task's sentences are whole, and claim only what the run has shown", () => {
  const rows = [
    { reached: 1, time: "300 ms", rounds: 3, still_sending: true },
    { reached: 1, time: "300 ms", rounds: 0.3, still_sending: true },
    { reached: 1, time: "300 ms", still_sending: false },
    { reached: 0.97, time: "250 ms", still_sending: false },
    { reached: 0.5, time: "", still_sending: true },
    { reached: 0.5, time: "" },
  ].map((row) => ({ ...row, reached: { median: row.reached }, rounds: row.rounds ? { median: row.rounds } : null }));
  const wordsOf = ({ time, rounds }) => ({ reached: "x %", complete: "6 of 10", time, rounds: rounds ? "3" : "", interval: rounds ? "1 s" : "", cost: "30 messages" });
  for (const task of TASK_NAMES) {
    for (const [calm, split] of rows.flatMap((one) => rows.map((other) => [one, other]))) {
      const text = readingOf(task, { cases: [calm, split].map((row) => ({ nodes: 16, rows: [row] })) }, wordsOf);
      const incomplete = [calm, split].find((it) => it.reached.median < 1);
      assert.doesNotMatch(text, /undefined|null| [ ,.;]/);
      assert.equal(text.includes("all 16 nodes"), incomplete !== calm, text);
      assert.equal(text.includes("6 of 10 values"), incomplete === calm, text);
      assert.equal(text.includes("before the run ends"), Boolean(incomplete) && incomplete.still_sending !== false, text);
      assert.ok(!text.includes("never") || calm.still_sending === false, text);
    }
  }
});
