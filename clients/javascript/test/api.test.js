// The API with healthy nodes.

import assert from "node:assert/strict";
import { Gossiper } from "gossiper";
import { take, test, waitUntil } from "./cluster.js";

test("names and payloads arrive unchanged", async (cluster) => {
  const topic = cluster.client(await cluster.node()).topic("a/b ü+%?.*.\\.>");
  const texts = ["", "\ufeffa\u2028b: c\r", "€".repeat(300_000)];
  const payloads = [Uint8Array.of(255, 0), ...texts.map((it) => new TextEncoder().encode(it))];
  const ids = [];
  for (const payload of payloads) ids.push((await topic.publish(payload)).id);
  ids.push(...(await topic.publishBatch(payloads)).ids);
  assert.deepEqual(await take(topic.history(), Infinity, "payload"), [...payloads, ...payloads]);
  const [since] = await take(topic.history(), 1, "position");
  assert.deepEqual(await take(topic.history({ since }), Infinity, "id"), ids.slice(1));
});

test("keys are set, listed, and removed", async (cluster) => {
  const topic = cluster.client(await cluster.node()).topic("t");
  const keys = [..."012345"].map((number) => `a/../ü ${number}`);
  for (const key of keys) await topic.set(key, "x".repeat(2 ** 20)); // These need two pages.
  assert.deepEqual(
    (await topic.entries()).map((it) => it.key),
    keys,
  );
  await topic.set("k", "");
  assert.equal(await topic.get("k"), "");
  await topic.remove("k");
  assert.equal(await topic.get("k"), undefined);
  await topic.set("k", "brief", { lifetime: 10 });
  await waitUntil(async () => (await topic.get("k")) === undefined);
});

test("patterns select topics", async (cluster) => {
  const gossiper = cluster.client(await cluster.node());
  for (const name of ["a.b.c", "a.b", "d.e.f"]) await gossiper.topic(name).set("k", name);
  assert.deepEqual(await take(gossiper.history(["a.*", "d.>"])), ["a.b", "d.e.f"]);
  assert.deepEqual(await take(gossiper.latest("a.*"), 1, "topic"), ["a.b"]);
});

test("a write waits for zones", async (cluster) => {
  const first = await cluster.node("--zone", "eu");
  const gossiper = cluster.client(first);
  const topic = gossiper.topic("t");
  await assert.rejects(topic.publish("x", { zones: 2, reachTimeout: 10 }), { name: "ReachError" });
  await cluster.node("--zone", "us", "--join", first.address);
  const { reached, zones } = await topic.set("k", "v", { zones: 2, reachTimeout: 60_000 });
  assert.deepEqual([reached, zones], [true, ["eu", "us"]]);
  assert.deepEqual((await gossiper.members()).map((it) => it.zone).sort(), ["eu", "us"]);
});

test("expired messages are reported", async (cluster) => {
  const topic = cluster.client(await cluster.node("--retain-count=2")).topic("t");
  await topic.set("k", "first");
  const [since] = await take(topic.history(), 1, "position");
  for (const value of "0123456789") await topic.set("k", value);
  await waitUntil(async () => (await take(topic.history({ since }), Infinity, "afterGap"))[0]);
});

test("a reader confirms only handled messages", async (cluster) => {
  const node = await cluster.node();
  const gossiper = cluster.client(node);
  const read = () => gossiper.messages("t", { reader: "r", autoConfirm: true });
  await gossiper.topic("t").publishBatch(["1", "bad", "2"]);
  await assert.rejects(async () => {
    for await (const message of read()) JSON.parse(message.text);
  }, SyntaxError);
  const [second, third] = [read(), read()];
  assert.deepEqual(await take(second, 1), ["bad"]);
  await second.confirm();
  const rest = take(third);
  const readers = async () => (await (await fetch(`${node.url}/v1/readers`)).json()).readers;
  await waitUntil(async () => (await readers())[0].behind === 0);
  await third.close();
  assert.deepEqual(await rest, ["2"]);
  await gossiper.topic("t").messages({ reader: "other", autoConfirm: true }).ready();
  await gossiper.removeReader("other");
  assert.equal((await readers()).length, 1);
});

test("closing confirms the message in progress once it is handled", async (cluster) => {
  const topic = cluster.client(await cluster.node()).topic("t");
  await topic.publishBatch(["1", "2", "3"]);
  const read = (signal) => topic.messages({ reader: "r", autoConfirm: true, signal });
  const stop = new AbortController();
  const [finished, left] = [read(), read()];
  for await (const _ of finished) await finished.close();
  for await (const _ of left) {
    await left.close();
    break;
  }
  await assert.rejects(async () => {
    for await (const _ of read(stop.signal)) stop.abort();
  }, /abort/);
  assert.deepEqual(await take(read(), 1), ["2"]);
});

test("a node that is too old is named, and no write passes for done", async (cluster) => {
  const json = { "content-type": "application/json" };
  const oldest = await cluster.serve(({ url }, response) => {
    response.removeHeader("gossiper-features");
    if (!url.includes("conditional=true")) response.writeHead(200, json).end('{"id":"1-1-1"}');
    else response.writeHead(400, json).end('{"error":"unknown field `conditional`"}');
  });
  const topic = cluster.client(oldest).topic("t");
  await assert.rejects(topic.set("k", "v"), /0\.13\.0 or later.*may still take effect/);
  await assert.rejects(topic.set("k", "v", { ifAbsent: true }), /older than 0\.13\.0: upgrade/);
  const old = await cluster.serve((_, it) => it.writeHead(405, json).end('{"error":"no"}'));
  await assert.rejects(cluster.client(old).topic("t").removePrefix("a"), /upgrade it/);
});

test("another service's answer is no success", async (cluster) => {
  let status = 200;
  const server = await cluster.serve((_, response) => {
    response.writeHead(status, { "content-type": "application/json" }).end('{"error":{}}');
  });
  const gossiper = cluster.client(server);
  const topic = gossiper.topic("t");
  const calls = [topic.publish("x"), topic.publishBatch(["x"]), topic.set("k", "x")];
  calls.push(topic.entries(), gossiper.members(), gossiper.removeReader("r"));
  await Promise.all(calls.map((call) => assert.rejects(call, /like a node/)));
  status = 404;
  await assert.rejects(topic.get("k"), { reason: `${server.url}: Not Found` });
});

test("invalid arguments fail at once", async (cluster) => {
  const { url } = await cluster.node();
  for (const bad of [url.replace("//", "//me:secret@"), `${url}/#secret`, `${url}?secret`]) {
    assert.throws(() => new Gossiper(bad), /^TypeError(?!.*secret)/);
  }
  assert.throws(() => new Gossiper(`${url},${url}`), /array/);
  assert.throws(() => new Gossiper(url, { token: null }), /a token/);
  for (const options of [{ timeout: "5000" }, { retryFor: NaN }, { idleTimeout: 0 }]) {
    assert.throws(() => new Gossiper(url, options), /milliseconds/);
  }
  const gossiper = cluster.client({ url });
  assert.throws(() => gossiper.messages({ reader: "r", autoConfirm: true }), /pattern/);
  assert.throws(() => gossiper.messages("t", { since: null }), /position/);
  await assert.rejects(gossiper.topic("t").set("k", "x", { lifetime: "30s" }), /milliseconds/);
});

test("refusals are not retried", async (cluster) => {
  const node = await cluster.node("--token-file", cluster.write("tokens", "token abc\nwrite t\n"));
  await assert.rejects(cluster.client(node).members(), { name: "RefusedError", status: 401 });
  const topic = cluster.client(node, { token: "abc\n" }).topic("t");
  await topic.publish("x", { idempotencyKey: "€" });
  await assert.rejects(topic.publish("y", { idempotencyKey: "€" }), { status: 422 });
  await assert.rejects(topic.messages().ready(), { status: 403 });
});

test("mistakes get clear errors", async (cluster) => {
  const { url } = await cluster.nginx([await cluster.node()]);
  const reasons = { login: /like a node/, moved: /redirects/, v1: /404/ };
  for (const [path, reason] of Object.entries(reasons)) {
    const topic = cluster.client({ url: `${url}/${path}` }).topic("t");
    await assert.rejects(topic.get("k"), reason);
    await assert.rejects(topic.messages().next(), reason);
  }
  const topic = cluster.client({ url }).topic("t");
  await assert.rejects(topic.remove(".."), /name/);
  await assert.rejects(topic.publish({}), /JSON.stringify/);
  await assert.rejects(topic.publishBatch(["a\nb"]), /line feed/);
  assert.throws(() => new Gossiper("node"), /URL/);
});

test("signals and closing end waiting calls", async (cluster) => {
  const silent = cluster.client(await cluster.serve(() => {}), { timeout: Infinity });
  const soon = () => ({ signal: AbortSignal.timeout(50) });
  await assert.rejects(silent.members(soon()), { name: "TimeoutError" });
  await Promise.all([assert.rejects(silent.members(), /closed/), silent.close()]);
  const gossiper = cluster.client(await cluster.node());
  await assert.rejects(gossiper.messages("t", soon()).next(), { name: "TimeoutError" });
  const loop = take(await gossiper.messages("t").ready());
  await gossiper.close();
  assert.deepEqual(await loop, []);
  await assert.rejects(gossiper.messages("t").next(), /closed/);
});
