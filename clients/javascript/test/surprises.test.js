// A background task survives an unexpected exception, reports it, and tries again.

import assert from "node:assert/strict";
import { Nodes } from "../src/nodes.js";
import { Replica } from "../src/replica.js";
import { take, test, waitUntil } from "./cluster.js";

/** Makes the next calls of a method throw. Returns the errors that are still to come. */
function surprise(cluster, owner, name, count = 1, only = () => true) {
  const [real, errors] = [owner[name], Array.from({ length: count }, () => new Error("surprise"))];
  cluster.cleanups.push(() => (owner[name] = real));
  owner[name] = function (...words) {
    if (errors.length > 0 && only(...words)) throw errors.pop();
    return real.apply(this, words);
  };
  return errors;
}

/** The client's `onWarning` throws, too, so all warnings must reach the console. */
async function setUp(cluster) {
  const [node, printed, { warn }] = [await cluster.node(), [], console];
  cluster.cleanups.push(() => (console.warn = warn));
  console.warn = (text) => printed.push(text);
  const onWarning = () => assert.fail("the logger is broken");
  const hasPrinted = (pattern) => printed.some((text) => pattern.test(text));
  const topicAt = (...nodes) => cluster.client(nodes, { onWarning }).topic("t");
  return { node, topicAt, hasPrinted };
}

test("a hold renews its key again", async (cluster) => {
  const { node, topicAt, hasPrinted } = await setUp(cluster);
  const [topic, ids] = [topicAt(node), new Set()];
  await topic.hold("k", "v", { ttl: 600 });
  const errors = surprise(cluster, Nodes.prototype, "trySend");
  await waitUntil(() => errors.length === 0);
  await waitUntil(async () => ids.add((await topic.entry("k"))?.id).size > 2);
  assert.ok(hasPrinted(/can't renew .*surprise.*the logger is broken/s));
});

test("a view outlasts a failure of its callback, and of its recovery", async (cluster) => {
  const { node, topicAt, hasPrinted } = await setUp(cluster);
  const [topic, keys] = [topicAt(node), []];
  const view = await topic.view();
  view.onChange(() => Promise.reject(null));
  view.onChange(({ key }) => keys.push(key));
  surprise(cluster, Replica.prototype, "handle", 2);
  await topic.set("k", "v");
  await waitUntil(() => keys.includes("k"));
  assert.ok(hasPrinted(/view has failed: .*surprise/) && hasPrinted(/callback has failed/));
});

test("a view with several URLs finds a node again", async (cluster) => {
  const { node, topicAt, hasPrinted } = await setUp(cluster);
  const topic = topicAt(node, { url: node.url.replace("127.0.0.1", "localhost") });
  const view = await topic.view();
  const errors = surprise(cluster, Nodes.prototype, "send", 2);
  await node.kill();
  await waitUntil(() => errors.length === 0);
  await node.start();
  await topic.set("k", "v");
  await waitUntil(() => view.has("k"));
  assert.ok(hasPrinted(/can't ask .*surprise/));
});

test("a reader acknowledges again", async (cluster) => {
  const { node, topicAt, hasPrinted } = await setUp(cluster);
  const topic = topicAt(node);
  await topic.publish("0");
  const messages = topic.messages({ reader: "r", autoConfirm: true });
  await messages.next();
  const errors = surprise(cluster, Nodes.prototype, "request");
  const next = messages.next();
  await waitUntil(() => errors.length === 0);
  await topic.publish("1");
  assert.equal((await next).value.text, "1");
  await messages.close();
  assert.deepEqual(await take(topic.messages({ reader: "r", autoConfirm: true }), 1), ["1"]);
  assert.ok(hasPrinted(/can't confirm .*surprise/));
});
