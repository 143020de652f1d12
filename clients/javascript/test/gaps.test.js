// The application learns of each gap.

import assert from "node:assert/strict";
import { json } from "node:stream/consumers";
import { take, test, waitUntil } from "./cluster.js";

test("history shows a gap that no message follows", async (cluster) => {
  const topic = cluster.client(await cluster.node("--retain-age=1s")).topic("t");
  await topic.set("k", "kept");
  const [since] = await take(topic.history(), Infinity, "position");
  await topic.publish("missed");
  async function read() {
    const history = topic.history({ since });
    return [await take(history, Infinity, "afterGap"), history.hasTrailingGap];
  }
  await waitUntil(async () => (await read())[0].length === 0);
  assert.deepEqual(await read(), [[], true]);
  await topic.set("later", "kept");
  assert.deepEqual(await read(), [[true], false]);
});

test("a reader acknowledges a notice only with the next message", async (cluster) => {
  const acknowledged = [];
  const message = (number) =>
    `data: ${JSON.stringify({ id: `a-${number}`, topic: "t", payload: "", time_ms: 0 })}`;
  // The third event repeats a message, so the client drops it.
  const events = [message(1), "event: truncated\ndata: {}", message(1), message(5)];
  const node = await cluster.serve(async (request, response) => {
    if (request.method === "POST") {
      acknowledged.push((await json(request)).position);
      return response.writeHead(204).end();
    }
    response.writeHead(200, { "content-type": "text/event-stream" });
    response.write(events.map((event, number) => `id: p.${number}\n${event}\n\n`).join(""));
  });
  const messages = cluster.client(node).messages("t", { reader: "r", autoConfirm: true });
  assert.deepEqual(await take(messages, 2, "afterGap"), [false, true]);
  await messages.close();
  assert.deepEqual(acknowledged, ["p.0"]);
  await messages.confirm();
  assert.deepEqual(acknowledged, ["p.0", "p.3"]);
});
