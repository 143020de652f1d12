// A large cache file, and a disk that fails. views.test.js tests the file with real nodes.

import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { mkdtempSync, readFileSync, readdirSync, rmSync } from "node:fs";
import fs from "node:fs/promises";
import { syncBuiltinESMExports } from "node:module";
import { tmpdir } from "node:os";
import { test } from "node:test";
import { Cache } from "../src/cache.js";
import { nameOf } from "../src/records.js";
import { parseInSteps } from "../src/slices.js";

function folderOf(context) {
  const folder = mkdtempSync(`${tmpdir()}/gossiper-`);
  context.after(() => rmSync(folder, { recursive: true }));
  return folder;
}

async function open(folder, warn = assert.fail) {
  const cache = new Cache(`${folder}/cache.json`, "t", "", warn);
  return Object.assign(cache, { loaded: await cache.load() });
}

/** A newer version of the keys is also more current. */
function memoryOf(count, version) {
  const records = new Map();
  for (let index = 0; index < count; index++) {
    const payload = `${version}"],{ü`.repeat(40);
    const data = { topic: "t", key: `k${index}`, id: `a-1-${version}`, version, payload };
    records.set(nameOf(data), { data, ends: Infinity });
  }
  return { records, position: "", currentAt: version, members: 1, cluster: [] };
}

const versionsOf = ({ records }) => [
  ...new Set([...records.values()].map((it) => it.data.version)),
];

test("a large file is encoded and decoded in small parts of a turn", async (context) => {
  const folder = folderOf(context);
  const [ours, theirs] = [await open(folder), await open(folder)];
  // Time passes only with the characters that JSON handles: a millisecond for 50,000.
  let [handled, parsed, atLastTurn, longest] = [0, 0, 0, 0];
  const { parse, stringify } = JSON;
  context.after(() => Object.assign(JSON, { parse, stringify }) && delete performance.now);
  performance.now = () => handled / 50_000;
  const count = (text) => ((handled += text.length), text);
  const memories = [memoryOf(6000, 2), memoryOf(6000, 1)];
  JSON.parse = (text) => ((parsed += text.length), parse(count(text)));
  JSON.stringify = (value) => count(stringify(value));
  let timer;
  (function onTurn() {
    [longest, atLastTurn] = [Math.max(longest, handled - atLastTurn), handled];
    timer = setImmediate(onTurn);
  })();
  context.after(() => clearImmediate(timer));

  assert.ok((await theirs.save(memories[0])) && (await ours.save(memories[1])));
  assert.ok(parsed > 2_000_000 && longest < 700_000, `${longest} of ${parsed}`);
  // The file is unchanged, so it isn't decoded again. Its newer values still stay.
  parsed = 0;
  assert.ok(await ours.save(memories[1]));
  assert.equal(parsed, 0);
  const { loaded } = await open(folder);
  assert.deepEqual([loaded.records.size, versionsOf(loaded)], [6000, [2]]);

  const text = readFileSync(`${folder}/cache.json`, "utf8");
  const view = stringify(parse(text).view);
  const digest = createHash("sha256").update(view).digest("hex");
  assert.ok(text === `{"sha256":"${digest}","view":${view}}\n`);
});

test("parsing in steps gives the result of JSON.parse", () => {
  const items = ['"keys":[', "\\", '\\"', "],[{}", "ü,", 1, null, [[1, 2], {}], { a: [{}, "]"] }];
  for (let count = 0; count <= items.length; count++) {
    const data = { topic: items[0], keys: items.slice(0, count), after: [1, 2] };
    for (const text of [JSON.stringify(data), JSON.stringify(data, null, 1)]) {
      for (const stepBytes of [0, 1, 7, 1000]) {
        const steps = parseInSteps(Buffer.from(text), "keys", stepBytes);
        let step;
        while (!(step = steps.next()).done);
        assert.deepEqual(step.value, data);
      }
    }
  }
});

for (const method of ["writeFile", "sync", "close"]) {
  test(`the old file stays if ${method} fails`, async (context) => {
    const [folder, warnings, realOpen] = [folderOf(context), [], fs.open];
    const cache = await open(folder, (warning) => warnings.push(warning));
    assert.ok(await cache.save(memoryOf(1, 1)));
    const use = (open) => Object.assign(fs, { open }) && syncBuiltinESMExports();
    use(async (path, flags, mode) => {
      const handle = await realOpen(path, flags, mode);
      const real = handle[method].bind(handle);
      const fail = (...rest) => real(...rest).then(() => Promise.reject(new Error("EIO")));
      return flags === "wx" ? Object.assign(handle, { [method]: fail }) : handle;
    });
    assert.equal(await cache.save(memoryOf(1, 2)).finally(() => use(realOpen)), false);
    assert.match(warnings.join(), /can't write the cache file.*EIO/);
    assert.deepEqual(readdirSync(folder), ["cache.json"]);
    assert.deepEqual(versionsOf((await open(folder)).loaded), [1]);
  });
}
