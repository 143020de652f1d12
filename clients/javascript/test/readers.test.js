// Acknowledging by hand, and the choice of how to acknowledge.

import assert from "node:assert/strict";
import channels from "node:diagnostics_channel";
import { Readable, Writable } from "node:stream";
import { pipeline } from "node:stream/promises";
import { setTimeout } from "node:timers/promises";
import { Reader, UNHANDLED_MAX } from "../src/reader.js";
import { take, test } from "./cluster.js";

async function setUp(cluster, count = 10) {
  const warnings = [];
  const onWarning = (warning) => warnings.push(warning);
  const topic = cluster.client(await cluster.node(), { onWarning }).topic("t");
  await topic.publishBatch(Array.from({ length: count }, (_, number) => `${number}`));
  async function resumesAt(reader = "r") {
    for await (const { text } of topic.messages({ reader, autoConfirm: false })) return text;
  }
  return { topic, warnings, resumesAt };
}

async function next(messages, count) {
  const batch = [];
  while (batch.length < count) batch.push((await messages.next()).value);
  return batch;
}

/** A destination that is slower than the reader, and fails at the message 2. */
function failing(onHandled = () => {}) {
  async function handle(message) {
    await setTimeout(10);
    if (message.text === "2") throw new Error("down");
    await onHandled(message);
  }
  const write = (message, _, done) => handle(message).then(() => done(), done);
  return new Writable({ objectMode: true, write });
}

test("a reader resumes at its first unacknowledged message", async (cluster) => {
  const { topic, resumesAt } = await setUp(cluster);
  const messages = topic.messages({ reader: "r", autoConfirm: false });
  const batch = await next(messages, 4);
  await messages.confirm([batch[3], batch[1]]);
  await messages.confirm([]);
  await assert.rejects(messages.confirm(undefined), TypeError);
  assert.equal(await resumesAt(), "0");
  await messages.confirm(batch[0]);
  await messages.close();
  assert.equal(await resumesAt(), "2");
  // Workers may finish after the subscription has closed.
  await messages.confirm(batch[2]);
  assert.equal(await resumesAt(), "4");
  assert.throws(() => topic.messages({ autoConfirm: false }), /needs a reader/);
});

test("confirm without messages covers what was delivered", async (cluster) => {
  const { topic, resumesAt } = await setUp(cluster);
  const manual = topic.messages({ reader: "r", autoConfirm: false });
  await take(manual, 3);
  await manual.confirm();
  assert.equal(await resumesAt(), "3");
  const automatic = topic.messages({ reader: "r", autoConfirm: true });
  await take(automatic, 1).then(automatic.confirm.bind(automatic));
  assert.equal(await resumesAt(), "4");
});

test("concurrent acknowledgements share a request", async (cluster) => {
  const { topic, resumesAt } = await setUp(cluster, 101);
  const messages = topic.messages({ reader: "r", autoConfirm: false });
  const batch = await next(messages, 100);
  let requests = 0;
  const count = () => requests++;
  channels.subscribe("http.client.request.created", count);
  await Promise.all(batch.map((message) => messages.confirm(message)));
  channels.unsubscribe("http.client.request.created", count);
  assert.equal(requests, 1);
  assert.equal(await resumesAt(), "100");
});

test("a pipeline acknowledges what its destination has handled", async (cluster) => {
  const { topic, warnings, resumesAt } = await setUp(cluster);
  const messages = topic.messages({ reader: "r", autoConfirm: false });
  const destination = failing((message) => messages.confirm(message));
  await assert.rejects(pipeline(Readable.from(messages), destination), /down/);
  await messages.close();
  assert.equal(await resumesAt(), "2");
  assert.deepEqual(warnings, []);
});

test("a reader must choose how it acknowledges", async (cluster) => {
  const gossiper = cluster.client(await cluster.node());
  const refusal = { name: "TypeError", message: /Pass true if.*Pass false if.*confirm\(message\)/ };
  for (const autoConfirm of [undefined, null, "false", 0]) {
    assert.throws(() => gossiper.topic("t").messages({ reader: "r", autoConfirm }), refusal);
    assert.throws(() => gossiper.messages("t", { reader: "r", autoConfirm }), refusal);
  }
});

test("without autoConfirm, a program that reads ahead loses nothing", async (cluster) => {
  // These overflow the destination's buffer, so that the pipeline notices its failure.
  const { topic, warnings, resumesAt } = await setUp(cluster, 50);
  const hosts = {
    pipeline: (it) => pipeline(it, failing()),
    web: (it) => ReadableStream.from(it).pipeTo(Writable.toWeb(failing())),
    concurrent: (it) => Promise.all([it.next(), it.next(), it.next()]),
    batch: (it) => next(it, 20),
  };
  for (const [reader, consume] of Object.entries(hosts)) {
    const messages = topic.messages({ reader, autoConfirm: false });
    await consume(messages).catch((error) => assert.equal(error.message, "down"));
    await messages.close();
    assert.equal(await resumesAt(reader), "0", reader);
  }
  assert.deepEqual(warnings, []);
});

test("with autoConfirm, asking for a message acknowledges the previous one", async (cluster) => {
  const { topic, warnings, resumesAt } = await setUp(cluster);
  const looped = topic.messages({ reader: "r", autoConfirm: true });
  await pipeline(looped, async (source) => {
    for await (const { text } of source) if (text === "2") break;
  });
  assert.equal(await resumesAt(), "2");
  const concurrent = topic.messages({ reader: "r", autoConfirm: true });
  await Promise.all([concurrent.next(), concurrent.next(), concurrent.next()]);
  await concurrent.close();
  assert.equal(await resumesAt(), "4");
  assert.deepEqual(warnings, []);
});

test("messages beyond the limit are not skipped", async () => {
  const [stored, warnings] = [[], []];
  const nodes = {
    request: async ({ body }) => stored.push(Number(JSON.parse(Buffer.from(body)).position)),
    warn: (warning) => warnings.push(warning),
  };
  const cursor = { progress: { count: 0 } };
  const reader = new Reader(nodes, "r", cursor, false);
  const messages = Array.from({ length: UNHANDLED_MAX + 2 }, (_, index) => {
    cursor.progress = { count: index + 1, exact: `${index + 1}` };
    reader.track([{ id: `${index}` }]);
    return { id: `${index}` };
  });
  reader.markHandled(messages);
  await reader.confirm();
  reader.markAllHandled();
  await reader.confirm();
  assert.deepEqual(stored, [UNHANDLED_MAX, UNHANDLED_MAX + 2]);
  assert.equal(warnings.length, 1);
});
