import assert from "node:assert/strict";
import { test } from "node:test";
import { CODE_BYTES_MAX } from "../src/limits.js";
import { pack, unpack } from "../src/page/link.js";

const shared = (code) => ({ code, task: "rounds", seed: 7 });

test("a link of version 1 keeps opening", async () => {
  assert.deepEqual(await unpack("#v=1&task=rounds&seed=7&code=eJwrKMrMK9FQSi86vCdPSZMLADAkBZM"), shared('print("grün")\n'));
});

test("any code up to the limit comes back", async () => {
  const noise = Array.from({ length: 30_000 }, (_, at) => String.fromCodePoint((at * at * 31) % 0xd000)).join("");
  for (const code of ["", "a&b=#+/ 🦀\r\n", noise, "x".repeat(CODE_BYTES_MAX)]) {
    assert.deepEqual(await unpack(await pack(shared(code))), shared(code));
  }
});

test("a link that is cut off anywhere is refused", async () => {
  const link = await pack(shared("import sys\nprint(sys.argv)\n"));
  for (let end = "#v=1".length; end < link.length; end++) await assert.rejects(unpack(link.slice(0, end)), /damaged/);
});

test("a link that unpacks beyond the limit is refused", async () => {
  for (const size of [CODE_BYTES_MAX + 1, 20 << 20]) await assert.rejects(unpack(await pack(shared("x".repeat(size)))), /128 KiB/);
});

test("other versions, tasks, and seeds are refused, and other fragments are no links", async () => {
  const link = await pack(shared("pass"));
  await assert.rejects(unpack(link.replace("v=1", "v=2")), /newer version/);
  await assert.rejects(unpack(link.replace("rounds", "constructor")), /damaged/);
  await assert.rejects(unpack(link.replace("seed=7", "seed=-7")), /damaged/);
  assert.equal(await unpack("#dark"), undefined);
});
