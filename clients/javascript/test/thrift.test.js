// Tests that views save traffic when they fail over or skip renewals, and follow new credentials.

import assert from "node:assert/strict";
import { mock } from "node:test";
import { Replica } from "../src/replica.js";
import { take, test, waitUntil } from "./cluster.js";

/** Returns a function that lists the keys which any replica has got from a node since this call. */
function listen(cluster) {
  const spy = mock.method(Replica.prototype, "handle").mock;
  cluster.cleanups.push(() => spy.restore());
  return () => [...new Set(spy.calls.flatMap((call) => call.arguments[0].data?.key ?? []))];
}

test("a view fails over with only what it has missed", async (cluster) => {
  const [first, second] = await cluster.nodes(2);
  const topic = cluster.client(second).topic("t");
  for (const key of "abc") await topic.set(key, "1");
  await topic.remove("c", { reach: 2, reachTimeout: 60_000 });
  const view = await cluster.client([first, second]).topic("t").view();
  const heard = listen(cluster);
  await first.kill();
  await topic.set("b", "2");
  await waitUntil(() => view.get("b") === "2");
  assert.deepEqual([view.toJSON(), heard()], [{ a: "1", b: "2" }, ["b"]]);
});

test("a view without renewals gets only changes", async (cluster) => {
  const topic = cluster.client(await cluster.node()).topic("t");
  await topic.set("k", "same", { ttl: 600_000 });
  const view = await topic.view({ renewals: false });
  const heard = listen(cluster);
  for (const key of ["k", "new"]) await topic.set(key, "same", { ttl: 600_000 });
  await waitUntil(() => view.has("new"));
  assert.deepEqual(heard(), ["new"]);
});

test("a view follows a rotation of its token and its CA", async (cluster) => {
  const [{ folder }, tokenFile] = [cluster, cluster.write("token", "old\n")];
  cluster.makeCertificates();
  const tls = ["--tls-cert", `${folder}/node.pem`, "--tls-key", `${folder}/node.key`];
  const node = await cluster.node(...tls, "--token-file", tokenFile);
  const topic = cluster.client(node, { tokenFile, caFile: `${folder}/ca.pem` }).topic("t");
  const view = await topic.view();
  await node.kill();
  cluster.write("token", "new\n");
  cluster.makeCertificates();
  await Object.assign(node, { ca: cluster.ca }).start();
  await topic.set("k", "v");
  await waitUntil(() => view.get("k") === "v");
  await assert.rejects(
    cluster
      .client(node, { tokenFile: `${folder}/no` })
      .topic("t")
      .view(),
    /tokenFile/,
  );
});

test("a subscriber drops a retry that only the next node has", async (cluster) => {
  const [first, second] = await cluster.nodes(2);
  await second.kill();
  const topic = cluster.client([first, second]).topic("t");
  const messages = topic.messages({ since: "start" });
  await topic.publish("order", { idempotencyKey: "k" });
  assert.deepEqual(await take(messages, 1), ["order"]);
  await first.kill();
  await second.start();
  await topic.publish("order", { idempotencyKey: "k" });
  await topic.publish("next");
  assert.deepEqual(await take(messages, 1), ["next"]);
});
