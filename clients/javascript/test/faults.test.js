// Nodes and proxies that die, hang, restart, or lose answers.

import assert from "node:assert/strict";
import channels from "node:diagnostics_channel";
import { readFileSync, readdirSync, writeFileSync } from "node:fs";
import { mock } from "node:test";
import { setTimeout } from "node:timers/promises";
import { UnavailableError } from "gossiper";
import { Replica } from "../src/replica.js";
import { WINDOW } from "../src/seen.js";
import { take, test, waitUntil } from "./cluster.js";

const range = (count) => [...Array(count).keys()];
const all = (nodes) => ({ reach: nodes.length, reachTimeout: 60_000 });

for (const route of ["a list", "nginx"]) {
  test(`each message arrives once while the nodes die, with ${route}`, async (cluster) => {
    const nodes = await cluster.nodes(7);
    // With this many publishers, most events have short ids.
    for (const node of nodes) await cluster.client(node).topic("t").publish("old", all(nodes));
    const others = nodes.splice(4);
    const topic = cluster.client(route === "nginx" ? await cluster.nginx(nodes) : nodes).topic("t");
    const plain = await topic.messages().ready();
    const named = await topic.messages({ reader: "r", autoConfirm: true, since: "now" }).ready();
    for (const node of others) await node.kill();
    const results = [plain, named].map((it) => take(it, 3 * 300 + 1));
    const published = [];
    while (nodes.length > 1) {
      const batch = range(300).map((number) => `${nodes.length} ${number}`);
      assert.ok((await topic.publishBatch(batch, all(nodes))).reached);
      published.push(...batch);
      await nodes.shift().kill();
    }
    await topic.publish("end");
    for (const result of results) assert.deepEqual(await result, [...published, "end"]);
    await named.confirm();
    await topic.publish("next");
    assert.deepEqual(await take(topic.messages({ reader: "r", autoConfirm: true }), 1), ["next"]);
  });
}

test("restarts before the first message lose nothing", async (cluster) => {
  const node = await cluster.node();
  const nginx = await cluster.nginx([node]);
  const direct = cluster.client(node).topic("t");
  await direct.publish("old");
  const messages = await cluster.client(nginx, { retryFor: 0 }).messages("t").ready();
  for (const server of [node, nginx]) {
    await server.kill();
    const next = take(messages, 1);
    assert.equal(await Promise.race([next, setTimeout(200, "waiting")]), "waiting");
    await server.start();
    await direct.publish(server.url);
    assert.deepEqual(await next, [server.url]);
  }
});

test("clients leave a hung node", async (cluster) => {
  const nodes = await cluster.nodes(2);
  const impatient = () => cluster.client(nodes, { idleTimeout: 500, timeout: 1000 }).topic("t");
  const messages = await impatient().messages().ready();
  await nodes[0].pause();
  await impatient().publish("x");
  assert.deepEqual(await take(messages, 1), ["x"]);
});

test("an acknowledgement doesn't keep a reader at a hung node", async (cluster) => {
  const nodes = await cluster.nodes(2);
  const direct = cluster.client(nodes[1]).topic("t");
  // With this `timeout`, only `idleTimeout` can end the acknowledgement before the test does.
  const client = cluster.client(nodes, { idleTimeout: 3000, timeout: 3_600_000 });
  const messages = await client.messages("t", { reader: "r", autoConfirm: true }).ready();
  await direct.publish("x");
  assert.deepEqual(await take(messages, 1), ["x"]);
  await nodes[0].pause();
  await direct.publish("y");
  assert.deepEqual(await take(messages, 1), ["y"]);
});

test("a low idleTimeout asks for heartbeats to match", async (cluster) => {
  const node = await cluster.node();
  const paths = [];
  const record = ({ request }) => paths.push(request.path);
  channels.subscribe("http.client.request.created", record);
  await cluster.client(node, { idleTimeout: 7000 }).messages("t").ready();
  channels.unsubscribe("http.client.request.created", record);
  assert.match(paths[0], /heartbeat=2s/);
});

test("a publish with two ids arrives once", async (cluster) => {
  const [a, b] = [await cluster.node(), await cluster.node()];
  const topic = cluster.client([await cluster.losingAnswers(a), b]).topic("t");
  const messages = await cluster.client([a, b]).messages("t").ready();
  assert.notDeepEqual([(await topic.publish("x")).id], await take(messages, 1, "id"));
  await a.kill();
  assert.deepEqual([(await topic.publish("x")).id], await take(messages, 1, "id"));
});

test("a failed publish can be repeated", async (cluster) => {
  const node = await cluster.node();
  const lossy = cluster.client(await cluster.losingAnswers(node), { retryFor: 0 }).topic("t");
  const { idempotencyKey } = await lossy.publish("x").catch((error) => error);
  const topic = cluster.client(node).topic("t");
  await topic.publish("x", { idempotencyKey });
  assert.deepEqual(await take(topic.history()), ["x"]);
});

test("a reader moves to a node that has not heard of it", async (cluster) => {
  const [a, b] = [await cluster.node(), await cluster.node()];
  const topic = cluster.client([a, b]).topic("t");
  const messages = await topic.messages({ reader: "r", autoConfirm: true, since: "now" }).ready();
  await a.kill();
  await topic.publishBatch(["1", "2"]);
  assert.deepEqual(await take(messages, 2), ["1", "2"]);
  await messages.close();
  assert.deepEqual(await take(topic.messages({ reader: "r", autoConfirm: true }), 1), ["2"]);
});

test("latest reports only the differences after a gap", async (cluster) => {
  const nodes = await cluster.nodes(2);
  const topic = cluster.client(nodes).topic("t");
  for (const key of ["same", "changed", "removed"]) await topic.set(key, "1", all(nodes));
  const nginx = await cluster.nginx(nodes);
  const changes = cluster.client(nginx).latest("t");
  assert.deepEqual(await take(changes, 3, "value"), ["1", "1", "1"]);
  await nginx.kill();
  await nodes[0].kill();
  await topic.set("changed", "2");
  await topic.remove("removed");
  await nginx.start();
  assert.deepEqual(await take(changes, 1, "value"), ["2"]);
  const { key, value } = (await changes.next()).value;
  assert.deepEqual([key, value], ["removed", undefined]);
});

test("latest doesn't wait until a crashed node counts as down", async (cluster) => {
  const nodes = await cluster.nodes(3);
  const topic = cluster.client(nodes).topic("t");
  await topic.set("k", "1", all(nodes));
  const changes = topic.latest();
  await changes.next();
  await nodes[0].kill();
  await topic.set("k", "2");
  const start = performance.now();
  assert.deepEqual(await take(changes, 1, "value"), ["2"]);
  assert.ok(performance.now() - start < 6000); // It takes two seconds, and the full wait ten.
});

test("a retried set is one change", async (cluster) => {
  const node = await cluster.node();
  const lossy = await cluster.losingAnswers(node);
  const topic = () => cluster.client([lossy, node]).topic("t");
  const changes = await cluster.client(node).latest("t").ready();
  await topic().set("k", "1");
  assert.deepEqual(await take(changes, 1, "value"), ["1"]);
  await assert.rejects(topic().remove("k", { retry: false }), UnavailableError);
  assert.deepEqual(await take(changes, 1, "value"), [undefined]);
});

test("history gives up", async (cluster) => {
  const broken = await cluster.serve((_, response) => response.destroy());
  const history = cluster.client(broken, { retryFor: 0 }).history("t");
  await assert.rejects(history.next(), UnavailableError);
});

test("history tries every node", async (cluster) => {
  const broken = () => cluster.serve((_, response) => response.destroy());
  const servers = [await broken(), await broken(), await cluster.node()];
  assert.deepEqual(await take(cluster.client(servers, { retryFor: 0 }).history("t")), []);
});

test("broken streams and long replays repeat nothing", async (cluster) => {
  const data = (n) => JSON.stringify({ id: `a-1-${n}`, topic: "t", time_ms: 0, payload: `${n}` });
  const events = (numbers) => numbers.map((n) => `id: short\ndata: ${data(n)}\n\n`).join("");
  const last = 2 * WINDOW;
  const answers = [
    [200, ": the node is starting\n\n"],
    [200, `id: long.1\n\n${events([...range(last), last + 1])}id: long.2\ndata: {`],
    [404, ""],
    [200, `id: long.0\nevent: restarted\ndata: {}\n\n${events(range(last + 3))}`],
  ];
  const positions = [];
  const server = await cluster.serve((request, response) => {
    positions.push(new URLSearchParams(request.url).get("from"));
    const [status, body] = answers.shift();
    response.writeHead(status, { "content-type": "text/event-stream" }).end(body);
  });
  const warnings = [];
  const onWarning = (warning) => warnings.push(warning);
  const received = await take(cluster.client(server, { onWarning }).messages("t"), last + 3);
  assert.match(warnings[0], /the node is starting; reconnecting/);
  assert.deepEqual(received.map(Number), [...range(last), last + 1, last, last + 2]);
  assert.deepEqual(positions, ["now", "now", "long.1", "long.1"]);
});

test("streams ask a proxy not to compress them", async (cluster) => {
  const encodings = new Set();
  const server = await cluster.serve((request, response) => {
    if (request.url.startsWith("/v1/events")) encodings.add(request.headers["accept-encoding"]);
    response.writeHead(400).end('{"error":"no"}');
  });
  const topic = cluster.client(server).topic("t");
  for (const follow of [() => topic.view(), () => topic.messages().next()]) {
    encodings.clear();
    await assert.rejects(follow, /^RefusedError/);
    assert.deepEqual([...encodings], ["identity"]);
  }
});

test("limits are reported, and not retried at another node", async (cluster) => {
  const full = await cluster.node("--in-memory", "--retain-total=500000");
  const gossiper = cluster.client([full, await cluster.node()]);
  await assert.rejects(async () => {
    for (const key of range(10)) await gossiper.topic("t").set(`${key}`, "x".repeat(100_000));
  }, /^RefusedError.*remove keys.*\(HTTP 507\)/);
  const patterns = range(30).map((number) => number + "x".repeat(200));
  await assert.rejects(
    gossiper.messages(patterns, { reader: "r", autoConfirm: true }).next(),
    /bytes.*HTTP 413/,
  );
});

test("a damaged key never looks absent", async (cluster) => {
  // A view that resumes wouldn't need the damaged value. The node refuses to resume with this.
  const away = mock.getter(Replica.prototype, "away", () => NaN);
  cluster.cleanups.push(() => away.mock.restore());
  const [damaged, healthy] = [await cluster.node(), await cluster.node()];
  const warnings = [];
  const onWarning = (warning) => warnings.push(warning);
  const topic = cluster.client(damaged, { retryFor: 0, onWarning }).topic("t");
  await topic.set("k", "precious");
  await cluster.client(healthy).topic("t").set("k", "precious");
  const changes = topic.latest();
  assert.deepEqual(await take(changes, 1, "value"), ["precious"]);
  const view = await topic.view();
  damaged.process.kill();
  await damaged.ended;
  const log = `${damaged.flags.at(-1)}/log`;
  for (const path of readdirSync(log).map((name) => `${log}/${name}`)) {
    writeFileSync(path, readFileSync(path, "latin1").replace("precious", "Precious"), "latin1");
  }
  await damaged.start();
  for (const call of [() => topic.entries(), () => topic.get("k")]) {
    await assert.rejects(call, /^UnavailableError.*"k".* is damaged/);
  }
  const [entry] = await cluster.client([damaged, healthy]).topic("t").entries();
  assert.equal(entry.value, "precious");
  const next = take(changes, 2, "value");
  await waitUntil(() => /"k" of "t" is damaged/.test(warnings.join()));
  await topic.set("other", "1");
  await waitUntil(() => view.has("other"));
  assert.deepEqual([view.get("k"), view.isCurrent], ["precious", false]);
  await topic.set("k", "new");
  assert.deepEqual(await next, ["1", "new"]);
});
