// Runs `clients/retry-cases.txt`.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { GossiperError } from "../src/errors.js";
import { Miss, nextStep } from "../src/retries.js";

function missOf(attempt, index) {
  const [url, cause, ...marks] = attempt.split(/[:+]/);
  const miss = new Miss(url, cause, new GossiperError(`${index + 1}`));
  miss.mayHaveApplied = marks.includes("applied");
  miss.needsMoreTime = marks.includes("slow");
  return miss;
}

test("the next step follows from the misses", () => {
  const text = readFileSync(new URL("../../retry-cases.txt", import.meta.url), "utf8");
  for (const row of text.match(/^\w.*/gm)) {
    const [kind, time, attempts, expected] = row.split(/  +/);
    const policy = { urlCount: 2, mayRetry: kind !== "one", mayRepeat: kind !== "unsafe" };
    const { action, error } = nextStep(policy, attempts.split(" ").map(missOf), time === "late");
    assert.equal(error ? `${action} ${error.message}` : action, expected, row);
  }
});
