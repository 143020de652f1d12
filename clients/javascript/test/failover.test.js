// Isolated nodes, late token files, and the codes of errors.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { copyFileSync, rmSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { STRANDED_FOR } from "../src/search.js";
import { take, test, waitUntil } from "./cluster.js";

const hasStatus = (node, state) =>
  waitUntil(async () => {
    const { headers } = await fetch(`${node.url}/v1/members`, { method: "HEAD" });
    return headers.get("gossiper-status") === state;
  });

test("requests and subscriptions leave an isolated node, and stay away", async (cluster) => {
  // The healthy node never hears of the other two.
  const [[node, peer], [healthy]] = [await cluster.nodes(2), await cluster.nodes(2)];
  for (const it of [node, healthy]) await hasStatus(it, "caught_up");
  const [here, there] = [node, healthy].map((it) => cluster.client(it).topic("t"));
  const fresh = () => cluster.client([node, peer, healthy]).topic("t");
  const messages = await fresh().messages().ready();
  await here.set("switch", "on");
  assert.deepEqual(await take(messages, 1), ["on"]);
  await there.set("switch", "off");
  await there.set("new", "1");
  await peer.kill();
  assert.deepEqual(await take(messages, 2), ["off", "1"]);

  // On a busy machine, a client's first search can be too slow for its first read.
  await waitUntil(async () => (await fresh().get("switch")) === "off");
  await waitUntil(async () => (await fresh().get("new")) === "1");
  await waitUntil(async () => (await take(fresh().history())).includes("off"));
  assert.ok((await cluster.client([node, healthy]).members()).some((it) => !it.connected));
  const writer = fresh();
  await writer.set("first", "1");
  await assert.rejects(fresh().set("first", "2", { ifAbsent: true }), { code: "condition_failed" });
  assert.deepEqual([await there.get("first"), await here.get("first")], ["1", undefined]);
  await peer.start();
  await hasStatus(node, "caught_up");
  assert.equal(await writer.get("switch"), "off");
});

test("a lone node serves beside a hung one and an empty one", async (cluster) => {
  const [node, peer] = await cluster.nodes(2);
  const others = [await cluster.serve(() => {}), await cluster.node()];
  await peer.kill();
  await hasStatus(node, "isolated");
  const topic = cluster.client([node, ...others], { timeout: 1e9 }).topic("t");
  await topic.set("k", "v");
  for (let count = 0; count < 20; count++) assert.equal(await topic.get("k"), "v");
  assert.deepEqual(await take(topic.history()), ["v"]);
});

test("a client stays with a node that catches up, and decides by its code", async (cluster) => {
  const asked = [];
  const serve = (state) =>
    cluster.serve((_, response) => {
      asked.push(state);
      response.writeHead(404, { "gossiper-status": state, "gossiper-members": 3 });
      response.end('{"error":"in other words","code":"no_value"}');
    });
  const topic = cluster.client([await serve("catching_up"), await serve("caught_up")]).topic("t");
  assert.deepEqual([await topic.get("k"), await topic.get("k")], [undefined, undefined]);
  assert.deepEqual(asked, ["catching_up", "catching_up"]);
});

/** Serves a node in this state that accepts everything, and lists its requests for keys. */
const stranger = (cluster, state, asked, isUp = () => true) =>
  cluster.serve(({ url }, response) => {
    if (!isUp()) return;
    if (url.includes("/keys/")) asked.push(state);
    const status = { "gossiper-status": state, "gossiper-members": 5 };
    response.writeHead(200, { ...status, "content-type": "application/json" });
    response.end('{"id":"1-1-1","members":[]}');
  });

test("a hold leaves an isolated node that still reaches a peer", async (cluster) => {
  const asked = [];
  const urls = ["isolated", "caught_up"].map((state) => stranger(cluster, state, asked));
  const topic = cluster.client(await Promise.all(urls)).topic("t");
  const hold = await topic.hold("k", "", { ttl: 6000 });
  await waitUntil(() => asked.includes("caught_up"));
  await hold.close();
});

test("a write long after a slow search waits for a new search", async (cluster) => {
  // On a busy machine, the new search can be slow, too.
  await waitUntil(async () => {
    const asked = [];
    let isBack = false;
    const isolated = await stranger(cluster, "isolated", asked);
    const other = await stranger(cluster, "caught_up", asked, () => isBack);
    const topic = cluster.client([isolated, other]).topic("t");
    await topic.set("k", "1");
    await sleep(STRANDED_FOR + 3000);
    isBack = true;
    await topic.set("k", "2");
    return asked.join() === "isolated,caught_up";
  });
});

/** Serves a node whose answers have these states. The last one stays. */
const recording = (cluster, name, states, requests) =>
  cluster.serve(({ method }, response) => {
    requests.push(`${method} ${name}`);
    const state = states.length > 1 ? states.shift() : states[0];
    const [word, members] = state === "alone" ? ["caught_up", 1] : [state, 3];
    const status = { "gossiper-status": word, "gossiper-members": members };
    const headers = { ...status, "content-type": "application/json" };
    response.writeHead(state === "failing" ? 503 : 200, headers).end('{"id":"1-1-1","members":[]}');
  });

for (const [states, pause, expected] of [
  // A single URL leaves no choice, and a busy client knows its node.
  [["isolated"], 0, "PUT a, PUT a"],
  [["caught_up", "caught_up"], 0, "GET a, PUT a, PUT a"],
  [["caught_up", "caught_up"], 1100, "GET a, PUT a, GET a, PUT a"],
  [["isolated", "catching_up", "caught_up"], 0, "GET a, GET b, GET c, PUT c, PUT c"],
  [["catching_up", "isolated"], 0, "GET a, GET b, PUT a, PUT a"],
  // A node without members may have lost its data.
  [["alone", "caught_up"], 0, "GET a, PUT a, PUT a"],
  [["failing", "alone", "caught_up"], 0, "GET a, GET b, GET c, PUT c, PUT c"],
  // A write that an isolated node has answered isn't repeated.
  [["caught_up isolated", "caught_up"], 0, "GET a, PUT a, GET b, PUT b"],
  // A node that answers questions but fails writes gets no second turn in a row.
  [["caught_up failing caught_up", "catching_up"], 0, "GET a, PUT a, GET b, PUT b, PUT b"],
]) {
  test(`two writes at nodes that are ${states.join(", ")} send ${expected}`, (cluster) =>
    // On a busy machine, an answer can take so long that the client asks more.
    waitUntil(async () => {
      const requests = [];
      const urls = states.map((it, at) => recording(cluster, "abc"[at], it.split(" "), requests));
      const topic = cluster.client(await Promise.all(urls)).topic("t");
      await topic.set("k", "1");
      await sleep(pause);
      await topic.set("k", "2");
      return requests.join(", ") === expected;
    }));
}

test("a first write never goes to a frozen node", async (cluster) => {
  const [frozen, healthy] = [await cluster.node(), await cluster.node()];
  await frozen.pause();
  await cluster.client([frozen, healthy]).topic("t").set("k", "v", { retry: false });
  frozen.process.kill("SIGCONT");
  const values = [frozen, healthy].map((it) => cluster.client(it).topic("t").get("k"));
  assert.deepEqual(await Promise.all(values), [undefined, "v"]);
});

test("behind a load balancer, a subscription leaves an isolated node", async (cluster) => {
  const [[healthy], secret] = [await cluster.nodes(2), `${cluster.folder}/own-secret`];
  copyFileSync(`${cluster.folder}/secret`, secret);
  const node = await cluster.node("--join", healthy.address, "--secret-file", secret);
  const [here, there] = [node, healthy].map((it) => cluster.client(it).topic("t"));
  await hasStatus(node, "caught_up");
  const [targets, warnings] = [[node], []];
  const onWarning = (it) => warnings.push(it.replace(/^\S+ /, ""));
  const topic = cluster.client(await cluster.balancer(targets), { onWarning }).topic("t");
  const messages = await topic.messages().ready();
  // This leaves an idle connection to the node in the client's pool.
  await topic.publish("before", { reach: 3, reachTimeout: 60_000 });
  assert.deepEqual(await take(messages, 1), ["before"]);

  // With another secret, a node is as isolated as behind a firewall.
  rmSync(secret);
  execFileSync(node.program, ["secret", secret], { stdio: "pipe" });
  node.process.kill("SIGHUP");
  await hasStatus(node, "isolated");
  await there.publish("missed");
  await here.publish("alone");
  assert.deepEqual(await take(messages, 1), ["alone"]);
  const rest = take(messages, 2);
  await waitUntil(() => warnings.length > 0);
  targets.push(healthy);
  await there.publish("last");
  assert.deepEqual(await rest, ["missed", "last"]);
  const expected = [
    "is isolated, so messages may be late",
    "has led to an isolated node; reconnecting",
  ];
  assert.deepEqual(warnings, expected);
});

test("subscriptions wait for a late token file", async (cluster) => {
  const node = await cluster.node("--token-file", cluster.write("tokens", "old"));
  const [tokenFile, warnings] = [cluster.write("token", "old"), []];
  const topic = cluster
    .client(node, { tokenFile, onWarning: (it) => warnings.push(it) })
    .topic("t");
  await topic.set("k", "1");
  const fixed = cluster.client(node, { token: "old" }).messages("t", { since: "start" });
  const waiting = [
    topic.messages({ since: "start" }),
    topic.messages({ reader: "r", autoConfirm: true }),
    topic.latest(),
  ];
  for (const it of [fixed, ...waiting]) await it.next();
  cluster.write("tokens", "new");
  node.process.kill("SIGHUP");
  for (const it of [fixed, topic.messages()]) await assert.rejects(it.next(), { status: 401 });
  const items = Promise.all(waiting.map((it) => take(it, 1, "key")));
  await waitUntil(() => warnings.filter((it) => it.includes("a new token")).length === 3);
  cluster.write("token", "new");
  await topic.set("later", "2");
  assert.deepEqual((await items).flat(), ["later", "later", "later"]);
});

test("a closed hold names its TTL", async (cluster) => {
  const [node, removals] = [await cluster.node(), []];
  const proxy = await cluster.serve(async ({ method, url }, response) => {
    if (method === "DELETE") removals.push(url.includes("lifetime="));
    const answer = await fetch(node.url + url, { method });
    response.writeHead(answer.status, { "content-type": "application/json" });
    response.end(await answer.text());
  });
  await (await cluster.client(proxy).topic("t").hold("k", "", { ttl: 600_000 })).close();
  assert.equal(await cluster.client(node).topic("t").get("k"), undefined);
  assert.deepEqual(removals, [true]);
});
