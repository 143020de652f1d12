// Imports of many keys: their requests, their order, and what stops them.

import assert from "node:assert/strict";
import { request } from "node:http";
import { buffer } from "node:stream/consumers";
import { RefusedError, UnavailableError } from "gossiper";
import { test, waitUntil } from "./cluster.js";

const ODD_KEYS = ["a\nb", "a\tb", "a\r", "a/../b", "%2E", "ü ?#"];
const LIMIT = 2000;
// The proxy gives these refusals in the form of a node, and others as its own.
const NODE_STATUSES = [405, 507];
const base64 = (value) => Buffer.from(value).toString("base64");
const numbered = (count) => Array.from({ length: count }, (_, index) => `k${index}`);
/** The tests keep values in base64. */
const fromKeys = (keys, value = "") =>
  Object.fromEntries([...keys].map((it) => [it, base64(value)]));
const fileOf = (values) =>
  Object.entries(values)
    .map(([key, payload_base64]) => `${JSON.stringify({ key, payload_base64 })}\n`)
    .join("");
const valuesOf = async (topic) =>
  Object.fromEntries((await topic.entries()).map((it) => [it.key, base64(it.payload)]));

/**
 * Returns a URL, and the list of the writes that have come there. `decide` gets each write. It
 * returns a status to refuse the write with, "hang up" to do that before the node gets the write,
 * or "lose" to do so afterwards.
 */
async function proxy(cluster, node, decide = () => {}) {
  const writes = [];
  const { url } = await cluster.serve(async (incoming, response) => {
    const [{ method, headers }, body] = [incoming, await buffer(incoming)];
    if (method !== "GET") writes.push([method, body.toString().split("\n").length - 1]);
    const verdict = method !== "GET" && (await decide(method, body, writes.length));
    if (NODE_STATUSES.includes(verdict)) {
      const type = { "content-type": "application/json" };
      return response.writeHead(verdict, type).end('{"error":"refused"}');
    }
    if (typeof verdict === "number") return response.writeHead(verdict).end();
    if (verdict === "hang up") return response.destroy();
    const forward = (answer) => {
      if (verdict !== "lose")
        return answer.pipe(response.writeHead(answer.statusCode, answer.headers));
      answer.resume();
      response.destroy();
    };
    request(node.url + incoming.url, { method, headers }, forward)
      .on("error", () => response.destroy())
      .end(body);
  });
  return { url, writes };
}

function topicAt(cluster, servers, options) {
  const warnings = [];
  const client = cluster.client(servers, { ...options, onWarning: (it) => warnings.push(it) });
  const count = (text) => warnings.filter((it) => it.includes(text)).length;
  return { topic: client.topic("t"), count };
}

test("what fits one batch stays one batch", async (cluster) => {
  const server = await proxy(cluster, await cluster.node());
  const { topic, count } = topicAt(cluster, server);
  const sizes = () => server.writes.splice(0).map(([, lines]) => lines);
  await topic.importKeys(fileOf(fromKeys(numbered(10_000))));
  assert.deepEqual([sizes(), count("")], [[10_000], 0]);
  await topic.importKeys(fileOf(fromKeys("ab")), { prune: true });
  assert.deepEqual([sizes(), count("agents can apply a part")], [[10_000, 2], 1]);
  assert.deepEqual(await valuesOf(topic), fromKeys("ab"));
  // Fifteen of these values fit 16 MiB.
  const payload = "x".repeat(2 ** 20);
  await topic.importKeys(JSON.stringify(numbered(17).map((key) => ({ key, payload }))));
  assert.deepEqual([sizes(), (await topic.get("k16")) === payload], [[15, 2], true]);
});

const OBSTACLES = {
  nothing: () => {},
  "a size limit": (_, body) => body.length > LIMIT && 413,
  "a silent size limit": (_, body) => body.length > LIMIT && "hang up",
  "a slow link": (_, body) => body.length > LIMIT && 408,
  "late answers": (_, body) => body.length > LIMIT && "lose",
};

for (const [obstacle, decide] of Object.entries(OBSTACLES)) {
  test(`behind ${obstacle}, each change is written once, and values first`, async (cluster) => {
    const node = await cluster.node();
    const direct = cluster.client(node).topic("t");
    const keys = [".", "..", ...ODD_KEYS, ...numbered(40)];
    const stale = numbered(5).map((key) => `stale-${key}`);
    await direct.importKeys(fileOf(fromKeys(stale)));
    // The largest value passes the limit only as the body of its own request.
    const choices = ["", [255, 0], "\ufeffü\r\n\u2028", "x".repeat(90), Buffer.alloc(LIMIT, 255)];
    const values = Object.fromEntries(keys.map((key, index) => [key, base64(choices[index % 5])]));
    const file = `${fileOf(values)}{"key":"held","payload":"","lifetime_ms":600000}`;
    const server = await proxy(cluster, node, decide);
    const { topic, count } = topicAt(cluster, server, { retryFor: 0 });
    await topic.importKeys(file, { prune: true });
    assert.deepEqual(await valuesOf(direct), { ...values, held: "" });
    assert.equal((await direct.entry("held")).ttl, 600_000);
    const history = [];
    for await (const { key, removed } of direct.history()) history.push([key, removed]);
    const expected = [...keys, "held", ...stale].map((key) => [key, stale.includes(key)]);
    assert.deepEqual(history.slice(stale.length), expected);
    assert.equal(server.writes.length > 1, obstacle !== "nothing");
    assert.equal(count("agents can apply a part"), Number(obstacle !== "nothing"));
  });
}

test("an import passes the default size limit of nginx", async (cluster) => {
  const node = await cluster.node();
  const largest = base64(Buffer.alloc(2 ** 20, 255));
  const values = { ...fromKeys(numbered(50), "x".repeat(50_000)), largest };
  await topicAt(cluster, await cluster.nginx([node])).topic.importKeys(fileOf(values));
  assert.deepEqual(await valuesOf(cluster.client(node).topic("t")), values);
});

test("an import copies and prunes keys that no URL can name", async (cluster) => {
  const node = await cluster.node();
  const [source, target] = ["source", "target"].map((it) => cluster.client(node).topic(it));
  const values = fromKeys([".."], Buffer.alloc(20_000, "\0\xff\x01", "latin1"));
  await source.importKeys(fileOf(values));
  await target.importKeys(fileOf(fromKeys(".")));
  await target.importKeys(await source.exportKeys(), { prune: true });
  assert.deepEqual(await valuesOf(target), values);
});

test("an error or an abort says how far the import has come", async (cluster) => {
  const node = await cluster.node();
  const [direct, values, stop] = [
    cluster.client(node).topic("t"),
    fromKeys("abcdefghijkl"),
    new AbortController(),
  ];
  const note = "stopped after at least 3 of 13 changes; it is safe to run";
  const isExplained = (kind) => (error) => error instanceof kind && error.stack.includes(note);
  for (const [fail, isExpected] of [
    [() => 507, (error) => isExplained(RefusedError)(error) && error.status === 507],
    [() => "hang up", isExplained(UnavailableError)],
    [() => stop.abort() ?? "hang up", (error) => error === stop.signal.reason],
  ]) {
    await direct.importKeys(fileOf(fromKeys(["stale"])), { prune: true });
    // After the refusal of all changes, a quarter of them fits a batch.
    const decide = (_method, _body, count) => (count === 1 ? 413 : count > 2 && fail());
    const server = await proxy(cluster, node, decide);
    const { topic, count } = topicAt(cluster, server, { retryFor: 0 });
    const options = { prune: true, signal: stop.signal };
    await assert.rejects(topic.importKeys(fileOf(values), options), isExpected);
    assert.equal(count(note), Number(stop.signal.aborted));
    assert.deepEqual(await valuesOf(direct), fromKeys([..."abc", "stale"]));
    await direct.importKeys(fileOf(values), { prune: true });
    assert.deepEqual(await valuesOf(direct), values);
  }
});

test("an import loses nothing if one of three nodes is killed", async (cluster) => {
  const [nodes, servers] = [await cluster.nodes(3), []];
  let [turn, killed] = [0, undefined];
  for (const node of nodes) {
    const decide = async (_method, body) => {
      // This limit splits the import into several batches.
      if (body.length > LIMIT) return 413;
      if (++turn === 3) await (killed = node).kill();
    };
    servers.push(await proxy(cluster, node, decide));
  }
  const values = fromKeys(numbered(300), "on");
  await topicAt(cluster, servers).topic.importKeys(fileOf(values));
  await killed.start();
  for (const topic of nodes.map((node) => cluster.client(node).topic("t"))) {
    await waitUntil(async () => (await topic.entries()).length === 300);
    assert.deepEqual(await valuesOf(topic), values);
  }
});
