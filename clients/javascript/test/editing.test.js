// Conditional writes, history, prefixes, export, and import.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { ConflictError } from "gossiper";
import { parse } from "../src/export.js";
import { PACKAGE, take, test } from "./cluster.js";

const FILES = JSON.parse(readFileSync(`${PACKAGE}../import-cases.json`, "utf8"));
const TOKENS = "token abc\n# name: alice\nadmin >\n";
const each = (items, field) => items.map((it) => it[field]);

test("a conditional write notices another change", async (cluster) => {
  const topic = cluster.client(await cluster.node()).topic("t");
  const first = await topic.set("k", "1", { ifAbsent: true });
  assert.equal((await topic.entry("k")).id, first.id);
  const second = await topic.set("k", "2", { ifMatch: first.id });
  const isConflict = (error) => error instanceof ConflictError && error.currentId === second.id;
  await assert.rejects(topic.set("k", "3", { ifMatch: first.id }), isConflict);
  await assert.rejects(topic.set("k", "3", { ifAbsent: true }), isConflict);
  await assert.rejects(topic.remove("k", { ifMatch: first.id }), isConflict);
  await topic.remove("k", { ifMatch: second.id });
  assert.equal(await topic.entry("k"), undefined);
});

test("a repeated write doesn't undo a later one", async (cluster) => {
  const node = await cluster.node();
  const topic = cluster.client(node).topic("t");
  const lossy = cluster.client(await cluster.losingAnswers(node), { retryFor: 0 }).topic("t");
  for (const write of [(it, key) => it.set("k", "1", key), (it, key) => it.remove("k", key)]) {
    const { idempotencyKey } = await write(lossy).catch((error) => error);
    await topic.set("k", "later");
    await write(topic, { idempotencyKey });
    assert.equal(await topic.get("k"), "later");
  }
});

test("the history names authors and restores values", async (cluster) => {
  const node = await cluster.node("--token-file", cluster.write("tokens", TOKENS));
  const topic = cluster.client(node, { token: "abc" }).topic("t");
  const ids = [];
  for (const value of [Uint8Array.of(255), "2", "3"])
    ids.unshift((await topic.set("a/b", value)).id);
  const revisions = await topic.revisions("a/b");
  assert.deepEqual(each(revisions, "id"), ids);
  assert.deepEqual(each(revisions, "isCurrent"), [true, false, false]);
  assert.deepEqual(each(await topic.revisions("a/b", { limit: 2 }), "id"), ids.slice(0, 2));
  const entry = (await topic.view()).entry("a/b");
  assert.equal(entry.version, revisions[0].version);
  const authors = each([revisions[0], entry, await topic.entry("a/b")], "author");
  authors.push(...(await take(topic.history(), 1, "author")));
  assert.deepEqual(authors, Array(4).fill("alice"));
  await topic.restore("a/b");
  assert.equal(await topic.get("a/b"), "2");
  await topic.restore("a/b", { id: ids[2] });
  const removal = await topic.remove("a/b");
  await topic.restore("a/b");
  assert.deepEqual(await topic.getBytes("a/b"), Uint8Array.of(255));
  await assert.rejects(topic.restore("a/b", { id: removal.id }), RangeError);
  await assert.rejects(topic.restore("a/b", ids[0]), TypeError);
});

test("a restore skips the writes that repeat the current value", async (cluster) => {
  const topic = cluster.client(await cluster.node()).topic("t");
  const extend = (lists) => lists.flatMap((list) => ["on", "off", ""].map((it) => [...list, it]));
  for (const values of extend(extend(extend([[]])))) {
    const [key, ids] = [`k${values}`, []];
    for (const value of values) ids.push((await topic.set(key, value)).id);
    // With an id, even the current value is written again.
    assert.ok(!ids.includes((await topic.restore(key, { id: ids.at(-1) })).id));
    const earlier = values.findLast((it) => it !== values.at(-1));
    if (earlier === undefined) await assert.rejects(topic.restore(key), /no earlier value/);
    else await topic.restore(key);
    assert.equal(await topic.get(key), earlier ?? values[0]);
  }
});

test("prefixes select keys", async (cluster) => {
  const topic = cluster.client(await cluster.node()).topic("t");
  for (const key of ["a", "a.\u{10ffff}z", "a/", "a/1", "a/ü", "a0"]) await topic.set(key, key);
  assert.deepEqual(each(await topic.entries({ prefix: "a/" }), "key"), ["a/", "a/1", "a/ü"]);
  assert.deepEqual([(await topic.entry("a/")).value, await topic.entry("a.")], ["a/", undefined]);
  assert.equal(await topic.removePrefix("a/"), 3);
  assert.equal(await topic.removePrefix("a/"), 0);
  assert.equal((await topic.entries()).length, 3);
  await assert.rejects(topic.removePrefix(), /all keys/);
});

test("an import shows its plan, and keeps bytes and TTLs", async (cluster) => {
  const gossiper = cluster.client(await cluster.node());
  const [source, target, text] = [
    gossiper.topic("source"),
    gossiper.topic("target"),
    "a\u2028\r\n",
  ];
  await source.set("added", Uint8Array.of(255), { ttl: 600_000 });
  for (const key of ["changed", "same"]) await source.set(key, text);
  for (const key of ["changed", "other"]) await target.set(key, "old");
  await target.set("same", text);
  const [file, before] = [await source.exportKeys(), await target.exportKeys()];
  const plan = { added: ["added"], changed: ["changed"], removed: ["other"], unchanged: ["same"] };
  assert.deepEqual(await target.importKeys(file, { prune: true, dryRun: true }), plan);
  await assert.rejects(target.importKeys(`${file}{`), TypeError);
  await assert.rejects(target.importKeys("", { prune: true }), TypeError);
  await assert.rejects(target.importKeys(file, { prefix: "a" }), TypeError);
  await assert.rejects(target.importKeys(file, { dry_run: true }), TypeError);
  assert.equal(await target.exportKeys(), before);
  await target.importKeys(file);
  assert.equal(await target.get("other"), "old");
  await target.importKeys(file, { prune: true });
  assert.equal(await target.exportKeys(), file);
  assert.equal((await target.entry("added")).ttl, 600_000);
});

test("only a current node gives an empty export", async (cluster) => {
  const [first, second] = await cluster.nodes(2);
  const topic = cluster.client(first).topic("t");
  assert.equal(await topic.exportKeys(), "");
  assert.ok((await topic.set("known", "1", { reach: 2, reachTimeout: 60_000 })).reached);
  await second.kill();
  await topic.set("missed", "1");
  await first.kill();
  await second.start();
  const hasty = cluster.client(second, { retryFor: 0 }).topic("t");
  assert.match(await hasty.exportKeys(), /known/);
  const refusal = { name: "UnavailableError", message: /nothing was exported.*at another node/ };
  await assert.rejects(hasty.exportKeys({ prefix: "m" }), refusal);
  await first.start();
  assert.match(await cluster.client(second).topic("t").exportKeys({ prefix: "m" }), /missed/);
});

test("an import reads files as people save them, and names the line of a mistake", () => {
  const items = [
    { key: "a", payload: new TextEncoder().encode("ü}"), ttl: undefined },
    { key: "b", payload: Uint8Array.of(255), ttl: 5 },
  ];
  for (const text of FILES.valid) {
    for (const content of [text, Buffer.from(text)]) {
      assert.deepEqual(parse(content, ""), items);
    }
  }
  const first = '{"key":"a","payload":"1"}\r\n';
  for (const [line, problem] of Object.entries(FILES.invalid)) {
    assert.throws(() => parse(first + line, ""), new RegExp(`line 2: .*${problem}`));
  }
  for (const encoding of ["latin1", "utf16le"]) {
    const content = Buffer.from(`\ufeff${first}{"key":"ü"}`, encoding);
    assert.throws(() => parse(content, ""), /isn't UTF-8/);
  }
  assert.throws(() => parse(`[,,${first} ${first}]`, ""), /the array: it isn't valid JSON/);
  assert.throws(() => parse(`[${first}, null]`, ""), /item 2: expected an object/);
});
