// Mistaken options, bursts of requests, and TLS.

import assert from "node:assert/strict";
import channels from "node:diagnostics_channel";
import { getEventListeners } from "node:events";
import { runInNewContext } from "node:vm";
import { Gossiper, UnavailableError } from "gossiper";
import { take, test, waitUntil } from "./cluster.js";

const times = (count, call) => Array.from({ length: count }, call);

test("every method refuses what it would ignore", async (cluster) => {
  const node = await cluster.node();
  assert.throws(() => cluster.client(node, { retries: 3 }), /unknown option "retries".*retryFor/);
  const gossiper = cluster.client(node);
  const topic = gossiper.topic("t");
  const refuses = (call, message) =>
    assert.rejects(async () => call(), { name: "TypeError", message });
  const tables = [
    [gossiper, { topic: ["t"], messages: ["t"], history: ["t"], latest: ["t"], members: [] }],
    [gossiper, { removeReader: ["r"] }],
    [topic, { publish: ["x"], publishBatch: [["x"]], set: ["k", "v"], remove: ["k"], entries: [] }],
    [topic, { get: ["k"], getBytes: ["k"], messages: [], history: [], latest: [] }],
  ];
  for (const [object, table] of tables) {
    for (const [method, first] of Object.entries(table)) {
      const call = () => object[method](...first, { unset: undefined, typo: 1 });
      await refuses(call, new RegExp(`^${method}\\(\\) doesn't take the unknown option "typo"`));
    }
  }
  const mistakes = [
    [() => topic.set("k", "v", 200), /type Number.*ttl/],
    [() => topic.get("k", new AbortController().signal), /type AbortSignal/],
    [() => gossiper.messages("a", "b"), /as an array/],
    [() => topic.publish("a", {}, { reach: 2 }), /after its options/],
    [() => topic.remove("k", { retry: 0 }), /true or false/],
    [() => topic.set("k", "v", { ttl: 1, lifetime: 60_000 }), /the same option/],
  ];
  for (const [call, message] of mistakes) await refuses(call, message);
  const { topics } = await (await fetch(`${node.url}/v1/topics`)).json();
  assert.deepEqual(topics, []);
});

test("ttl is another name for lifetime", async (cluster) => {
  const node = await cluster.node();
  const topic = cluster.client(node, { onWarning: assert.fail }).topic("t");
  await topic.set("a", "v", { ttl: 60_000 });
  await topic.set("b", "v", { lifetime: 70_000 });
  const { messages } = await (await fetch(`${node.url}/v1/topics/t/messages`)).json();
  assert.deepEqual(
    messages.map((it) => it.lifetime_ms),
    [60_000, 70_000],
  );
  await assert.rejects(topic.set("k", "v", { ttl: "30s" }), /ttl must be .* milliseconds/);
  await assert.rejects(topic.set("k", "v", { ttl: Infinity }), /ttl must be finite/);
});

test("bytes from another realm are a payload", async (cluster) => {
  const topic = cluster.client(await cluster.node()).topic("t");
  await topic.set("k", runInNewContext("Uint8Array.of(104, 105)"));
  assert.equal(await topic.get("k"), "hi");
});

test("500 publishes share a few connections and one listener", async (cluster) => {
  const topic = cluster.client(await cluster.node()).topic("t");
  const { signal } = new AbortController();
  let connections = 0;
  const sockets = [];
  function count({ socket }) {
    sockets.push(socket);
    connections = Math.max(connections, sockets.filter((it) => !it.destroyed).length);
  }
  channels.subscribe("net.client.socket", count);
  const calls = times(500, () => topic.publish("x", { signal }));
  assert.equal(getEventListeners(signal, "abort").length, 1);
  await Promise.all(calls);
  channels.unsubscribe("net.client.socket", count);
  assert.ok(connections >= 1 && connections <= 32, `${connections} connections`);
  assert.equal(getEventListeners(signal, "abort").length, 0);
  assert.equal((await take(topic.history())).length, 500);
});

test("a request that aborts in the queue is never sent", async (cluster) => {
  const gossiper = cluster.client(await cluster.node(), { maxRequests: 1 });
  const topic = gossiper.topic("t");
  const stop = new AbortController();
  const calls = [topic.publish("1"), topic.publish("2", { signal: stop.signal })];
  calls.push(topic.publish("3"));
  stop.abort();
  await Promise.all([calls[0], assert.rejects(calls[1], { name: "AbortError" }), calls[2]]);
  assert.deepEqual(await take(topic.history()), ["1", "3"]);
  const queued = times(5, () => assert.rejects(topic.publish("4"), /closed/));
  await Promise.all([gossiper.close(), ...queued]);
});

test("writes that wait for other nodes do not hold up reads", async (cluster) => {
  const gossiper = cluster.client(await cluster.node(), { maxRequests: 1 });
  const write = gossiper.topic("t").set("k", "v", { reach: 2, reachTimeout: 100_000 });
  await waitUntil(() => gossiper.topic("t").get("k"));
  await Promise.all([assert.rejects(write, /closed/), gossiper.close()]);
});

test("a queue does not wait for a hung node request by request", async (cluster) => {
  let requests = 0;
  const silent = await cluster.serve(() => requests++);
  const topic = cluster.client(silent, { timeout: 100, retryFor: 0, maxRequests: 2 }).topic("t");
  const errors = await Promise.all(times(100, () => topic.publish("x").catch((error) => error)));
  assert.ok(errors.every((it) => it instanceof UnavailableError && it.idempotencyKey));
  assert.ok(requests < 20);
});

test("a private CA is trusted on request", async (cluster) => {
  const node = await cluster.tlsNode();
  const { ca } = cluster;
  const gossiper = cluster.client(node, { ca, onWarning: assert.fail });
  const topic = gossiper.topic("t");
  const messages = await topic.messages({ reader: "r", autoConfirm: true }).ready();
  await topic.publish("€".repeat(300_000), { idempotencyKey: "€" });
  await assert.rejects(topic.publish("other", { idempotencyKey: "€" }), { status: 422 });
  assert.deepEqual(await take(messages, 1), ["€".repeat(300_000)]);
  await messages.confirm();
  assert.equal(await topic.get("k"), undefined);
  await Promise.all([messages.next(), messages.close()]);
  const savedOnWindows = `\ufeff${ca}`.replaceAll("\n", "\r\n");
  const patient = cluster.client(node, { ca: [savedOnWindows] }).topic("t");
  const changes = await patient.latest().ready();
  await node.kill();
  await node.start();
  await patient.set("k", "v");
  assert.deepEqual(await take(changes, 1, "value"), ["v"]);
});

test("a rejected certificate is not retried", async (cluster) => {
  const node = await cluster.tlsNode();
  const gossiper = cluster.client(node, { retryFor: Infinity });
  await assert.rejects(gossiper.members(), /^UnavailableError.*pass the option ca/);
  await assert.rejects(gossiper.messages("t").next(), /pass the option ca/);
  const options = { ca: cluster.ca, retryFor: Infinity };
  const otherName = { url: node.url.replace("127.0.0.1", "localhost") };
  await assert.rejects(cluster.client(otherName, options).members(), /does not match/);
  assert.equal((await cluster.client([otherName, node], options).members()).length, 1);
});

test("mistakes with TLS name their cause", async (cluster) => {
  const { url, address } = await cluster.node();
  assert.throws(() => new Gossiper(url, { ca: "ca.pem" }), /content of a PEM file/);
  cluster.makeCertificates();
  const { ca } = cluster;
  assert.throws(() => new Gossiper(url, { ca, onWarning: assert.fail }), /doesn't use TLS/);
  for (const options of [{ retryFor: 0 }, { retryFor: 0, ca }]) {
    const secure = cluster.client({ url: `https://${address}` }, options);
    await assert.rejects(secure.members(), /write http:\/\//);
  }
});
