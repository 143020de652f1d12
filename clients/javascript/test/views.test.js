// Views, their cache files, and holds. tests/switch tests them under more faults.

import assert from "node:assert/strict";
import channels from "node:diagnostics_channel";
import { once } from "node:events";
import { readFileSync, statSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { mock } from "node:test";
import { UnavailableError } from "gossiper";
import { Cache } from "../src/cache.js";
import { take, test, waitUntil } from "./cluster.js";

/** Returns a function that waits for the next change. */
function changesOf(view) {
  const changes = [];
  view.onChange(({ key, value }) => changes.push([key, value]));
  return async () => {
    await waitUntil(() => changes.length > 0);
    return changes.shift();
  };
}

test("a view is complete and follows changes", async (cluster) => {
  const warnings = [];
  const onWarning = (warning) => warnings.push(warning);
  const topic = cluster.client(await cluster.node(), { onWarning }).topic("t");
  const { id } = await topic.set("a/1", "1");
  for (const key of ["a/2", "b"]) await topic.set(key, "1");
  const view = await topic.view({ prefix: "a/" });
  assert.deepEqual([view.toJSON(), view.isCurrent], [{ "a/1": "1", "a/2": "1" }, true]);
  assert.equal(view.entry("a/1").id, id);
  view.onChange(() => Promise.reject(new Error("a bug")));
  const next = changesOf(view);
  await topic.set("b", "2");
  const same = await topic.set("a/1", "1");
  await topic.set("a/2", Uint8Array.of(255));
  assert.deepEqual(await next(), ["a/2", "\ufffd"]);
  assert.equal(view.entry("a/1").id, same.id);
  await topic.remove("a/2");
  assert.deepEqual(await next(), ["a/2", undefined]);
  assert.match(warnings.join(), /a bug/);
  await view.close();
  assert.deepEqual([[...view], view.isCurrent], [[["a/1", "1"]], false]);
});

test("views and holds end with their signal or client", async (cluster) => {
  const node = await cluster.node();
  const [gossiper, stop] = [cluster.client(node), new AbortController()];
  const [topic, { signal }] = [gossiper.topic("t"), stop];
  await topic.hold("signal", "1", { ttl: 600_000, signal });
  const hold = await topic.hold("client", "1", { ttl: 600_000 });
  const [aborted, view] = [await topic.view({ signal }), await topic.view()];
  stop.abort();
  await waitUntil(() => view.size === 1);
  assert.deepEqual([aborted.isCurrent, hold.isHeld], [false, true]);
  await gossiper.close();
  assert.deepEqual([view.isCurrent, hold.isHeld], [false, false]);
  assert.deepEqual(await cluster.client(node).topic("t").entries(), []);
  await assert.rejects(topic.view(), /closed/);
  const silent = cluster.client(await cluster.serve(() => {})).topic("t");
  await assert.rejects(silent.view({ signal: AbortSignal.timeout(50) }), { name: "TimeoutError" });
});

test("without a node, a view keeps its values until their TTL ends", async (cluster) => {
  const node = await cluster.node();
  const topic = cluster.client(node).topic("t");
  await topic.set("k", "1");
  const view = await topic.view();
  const next = changesOf(view);
  await topic.set("brief", "1", { ttl: 3000 });
  assert.deepEqual(await next(), ["brief", "1"]);
  await node.kill();
  assert.deepEqual(await next(), ["brief", undefined]);
  await waitUntil(() => !view.isCurrent);
  assert.equal(view.get("k"), "1");
  await assert.rejects(cluster.client(node, { retryFor: 0 }).topic("t").view(), UnavailableError);
  await node.start();
  await waitUntil(() => view.isCurrent);
});

test("a key with a TTL vanishes if a caught-up node lacks it", async (cluster) => {
  const node = await cluster.node();
  const topic = cluster.client(node).topic("t");
  await topic.set("k", "1", { ttl: 4_000_000 });
  const next = changesOf(await topic.view());
  await node.kill();
  node.erase();
  await node.start();
  assert.deepEqual(await next(), ["k", undefined]);
});

test("a key stays if only its renewal has missed the node", async (cluster) => {
  const nodes = [await cluster.node(), await cluster.node()];
  const [first, second] = nodes.map((node) => cluster.client(node).topic("t"));
  // A node that has started empty would let the stream wait for members of an earlier run.
  await second.set("k", "0", { ttl: 1 });
  await nodes[1].kill();
  await nodes[1].start();
  const changes = await cluster.client(nodes).latest("t").ready();
  await changes.initial();
  await first.set("k", "1", { ttl: 4000 });
  await second.set("k", "2", { ttl: 4_000_000 });
  assert.deepEqual(await take(changes, 2, "value"), ["1", "2"]);
  await second.set("k", "3", { ttl: 500 });
  for await (const { value, expired } of changes) if (!value) return assert.ok(expired);
});

test("a view outlasts the revocation of its token", async (cluster) => {
  const node = await cluster.node("--token-file", cluster.write("tokens", "abc"));
  await assert.rejects(cluster.client(node).topic("t").view(), { status: 401 });
  let refusals = 0;
  const onWarning = (warning) => (refusals += warning.includes("HTTP 401"));
  const view = await cluster.client(node, { token: "abc", onWarning }).topic("t").view();
  for (const token of ["other", "abc"]) {
    cluster.write("tokens", token);
    node.process.kill("SIGHUP");
    await waitUntil(() => view.isCurrent === (token === "abc") && refusals > 0);
  }
  assert.equal(refusals, 1);
});

test("a view starts from its cache without a node", async (cluster) => {
  const [node, cache] = [await cluster.node(), `${cluster.folder}/new folder/flags.json`];
  const topic = cluster.client(node).topic("t");
  await topic.set("gone", "1");
  const view = await topic.view({ cache });
  assert.equal(statSync(cache).mode & 0o077, 0);
  await topic.set("k", Uint8Array.of(255), { ttl: 600_000 });
  await waitUntil(() => view.has("k"));
  await view.close();
  await topic.remove("gone");
  await node.pause();
  const cached = await topic.view({ cache });
  assert.deepEqual([cached.entry("k"), cached.size, cached.isCurrent], [view.entry("k"), 2, false]);
  node.process.kill("SIGCONT");
  await waitUntil(() => cached.isCurrent && cached.size === 1);
  await cached.close();
  await node.kill();
  assert.deepEqual([...(await topic.view({ cache })).keys()], ["k"]);
});

test("a wait for the disk doesn't postpone the next write of the cache", async (cluster) => {
  const [now, { save }] = [performance.now.bind(performance), Cache.prototype];
  let waited = 0;
  cluster.cleanups.push(() => mock.restoreAll());
  mock.method(performance, "now", () => now() + waited);
  mock.method(Cache.prototype, "save", function (memory) {
    const saving = save.call(this, memory);
    // By the clock, the first write takes an hour.
    waited = 3_600_000;
    return saving;
  });
  const [node, cache] = [await cluster.node(), `${cluster.folder}/flags.json`];
  const topic = cluster.client(node).topic("t");
  await topic.set("k", "withdrawn");
  const view = await topic.view({ cache });
  assert.match(readFileSync(cache, "utf8"), /withdrawn/);
  await topic.remove("k");
  await waitUntil(() => !view.has("k"));
  await node.kill();
  await waitUntil(() => !readFileSync(cache, "utf8").includes("withdrawn"));
});

test("a damaged or foreign cache is never believed", async (cluster) => {
  const [gossiper, cache] = [cluster.client(await cluster.node()), `${cluster.folder}/flags.json`];
  const save = async (name) => {
    await (await gossiper.topic(name).view({ cache })).close();
    return readFileSync(cache, "utf8");
  };
  await gossiper.topic("t").set("k", "on");
  const [foreign, good] = [await save("other"), await save("t")];
  const broken = await cluster.serve((_, response) => response.destroy());
  const offline = cluster.client(broken, { retryFor: 0 }).topic("t");
  for (const content of ["", good.slice(0, -9), good.replace('"on"', '"no"'), "[]", foreign]) {
    writeFileSync(cache, content);
    await assert.rejects(offline.view({ cache }), UnavailableError);
    await save("t");
    assert.equal((await offline.view({ cache })).get("k"), "on");
  }
  assert.ok((await gossiper.topic("t").view({ cache: cluster.folder })).isCurrent);
});

test("a worker that lags doesn't take a shared cache back", async (cluster) => {
  const [topic, path] = [cluster.client(await cluster.node()).topic("t"), `${cluster.folder}/c`];
  const cache = new Cache(path, "t", "", assert.fail);
  await topic.set("k", "1");
  await (await topic.view({ cache: path })).close();
  const lagging = { ...(await cache.load()), currentAt: -1 };
  for (const key of ["k", "new"]) await topic.set(key, "2");
  await (await topic.view({ cache: path })).close();
  assert.ok(await cache.save(lagging));
  const values = [...(await cache.load()).records.values()].map(({ data }) => data.payload);
  assert.deepEqual(values, ["2", "2"]);
});

test("latest says when the first values are complete", async (cluster) => {
  const topic = cluster.client(await cluster.node()).topic("t");
  assert.deepEqual(await topic.latest().initial(), []);
  for (const key of ["a1", "a2", "b"]) await topic.set(key, "1");
  const changes = topic.latest({ prefix: "a" });
  assert.deepEqual((await changes.initial()).map(({ key }) => key).sort(), ["a1", "a2"]);
  assert.ok(changes.isCurrent);
  await topic.remove("a2");
  assert.deepEqual(await take(changes, 1, "value"), [undefined]);
});

test("latest isn't current while changes may be waiting", async (cluster) => {
  const node = await cluster.node();
  const changes = cluster.client(node).latest("t");
  await changes.initial();
  await node.kill();
  await waitUntil(() => !changes.isCurrent);
});

test("a hold renews its key", async (cluster) => {
  const topic = cluster.client(await cluster.node()).topic("t");
  const hold = await topic.hold("w", "1", { ttl: 300 });
  await waitUntil(async () => (await take(topic.history())).length > 3);
  await hold.close();
  assert.equal((await take(topic.history(), Infinity, "removed")).includes(true), true);
  await assert.rejects(topic.hold("w", "1"), /ttl must be/);
});

test("holds warn once of an outage", async (cluster) => {
  const warnings = [];
  const onWarning = (warning) => warnings.push(warning);
  const node = await cluster.node();
  const topic = cluster.client(node, { onWarning }).topic("t");
  const holds = await Promise.all(
    ["a", "b", "c"].map((key) => topic.hold(key, "1", { ttl: 1500 })),
  );
  await node.kill();
  await waitUntil(() => warnings.length > 0 && holds.every((hold) => !hold.isHeld));
  // A slow machine can cause earlier outages, in which the node doesn't answer in time.
  assert.ok(warnings.filter((warning) => !warning.includes("no answer")).length <= 1);
});

test("a hold leaves a node that reaches no other", async (cluster) => {
  const [lonely, nodes] = [await cluster.node(), await cluster.nodes(2)];
  await cluster.client([lonely, nodes[0]]).topic("t").hold("w", "1", { ttl: 600_000 });
  const other = cluster.client(nodes[1]).topic("t");
  await waitUntil(async () => (await other.get("w")) === "1");
});

test("a hold warns of a TTL that looks like seconds", async (cluster) => {
  const warnings = [];
  const gossiper = cluster.client(await cluster.node(), { onWarning: (it) => warnings.push(it) });
  await (await gossiper.topic("t").hold("k", "v", { ttl: 15 })).close();
  assert.match(String(warnings[0]), /for 15 seconds, pass 15000/);
});

test("a hold that is aborted while it opens removes its key", async (cluster) => {
  const node = await cluster.node();
  const gossiper = cluster.client(node);
  const topic = gossiper.topic("t");
  let visitor;
  const abort = () => visitor?.abort();
  channels.subscribe("http.client.response.finish", abort);
  cluster.cleanups.push(() => channels.unsubscribe("http.client.response.finish", abort));
  for (const key of ["left", "again"]) {
    const { signal } = (visitor = new AbortController());
    await assert.rejects(topic.hold(key, "first", { ttl: 600_000, signal }), {
      name: "AbortError",
    });
  }
  await topic.hold("again", "second", { ttl: 600_000 });
  const values = (await topic.revisions("again")).map(({ value }) => value);
  assert.deepEqual(values, ["second", undefined, "first"]);
  await gossiper.close();
  assert.deepEqual(await cluster.client(node).topic("t").entries(), []);
});

for (const isAborted of [false, true]) {
  const state = isAborted ? "was aborted" : "opens";
  test(`closing gives up a hold that ${state} at a hung node`, async (cluster) => {
    const server = createServer().listen(0, "127.0.0.1");
    cluster.cleanups.push(() => {
      server.close();
      server.closeAllConnections();
    });
    await once(server, "listening");
    const [url, warnings] = [`http://127.0.0.1:${server.address().port}`, []];
    const onWarning = (warning) => warnings.push(warning);
    const gossiper = cluster.client({ url }, { timeout: 6_000_000, onWarning });
    const visitor = new AbortController();
    const opening = gossiper.topic("t").hold("k", "v", { ttl: 60_000_000, signal: visitor.signal });
    const failure = assert.rejects(opening, isAborted ? /aborted/ : /the client is closed/);
    await once(server, "request");
    if (isAborted) visitor.abort();
    await gossiper.close();
    await failure;
    assert.match(warnings.join(), /can't remove the key "k".*it will expire/);
  });
}
