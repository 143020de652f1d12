// The bytes of event streams.

import assert from "node:assert/strict";
import { once } from "node:events";
import { globalAgent } from "node:http";
import { createServer } from "node:net";
import { test as unitTest } from "node:test";
import { Parser } from "../src/events.js";
import { Endpoint } from "../src/transport.js";
import { View } from "../src/view.js";
import { Nodes } from "../src/nodes.js";
import { test } from "./cluster.js";

function feed(parser, bytes, size) {
  const events = [];
  for (let start = 0; start < bytes.length; start += size) {
    events.push(...parser.feed(bytes.subarray(start, start + size)));
  }
  return events;
}

unitTest("events are the same however the stream is cut", () => {
  const text = 'id: 1\n\n:\n\nid: 2\ndata: "ä: €"\n\nevent: status\ndata: {}\n\n: full\n\nid: 3\n';
  const expected = [
    { id: "1", kind: "position", data: undefined },
    { id: "2", kind: "message", data: "ä: €" },
    { id: "", kind: "status", data: {} },
  ];
  for (let size = 1; size <= text.length; size++) {
    const parser = new Parser();
    assert.deepEqual(feed(parser, Buffer.from(text), size), expected, `chunks of ${size}`);
    assert.equal(parser.comment, "full");
  }
});

unitTest("a large message is decoded and split once", (t) => {
  const [payload, split] = ["v".repeat(1 << 20), t.mock.method(String.prototype, "split").mock];
  const bytes = Buffer.from(`id: 1\ndata: "${payload}"\n\n`);
  const [{ data }] = feed(new Parser(), bytes, 16 << 10);
  const scanned = split.calls.reduce((sum, call) => sum + call.this.length, 0);
  assert.ok(data === payload && scanned <= bytes.length, `${scanned} characters`);
});

test("a stream that nobody reads holds its node back", async (cluster) => {
  const [chunk, total] = [Buffer.alloc(1 << 20), 256 << 20];
  const { promise: stalled, resolve: onStall } = Promise.withResolvers();
  const { url } = await cluster.serve(async (_, response) => {
    for (let sent = 0; sent < total; sent += chunk.length) {
      const timer = setTimeout(onStall, 500, sent);
      if (!response.write(chunk)) await once(response, "drain");
      clearTimeout(timer);
    }
    onStall(total);
    response.end();
  });
  const reply = await new Endpoint(url).send({ method: "GET", path: "/", headers: {} }).reply;
  assert.ok((await stalled) < total / 2);
  let received = 0;
  for (let part; (part = await reply.read());) received += part.length;
  assert.equal(received, total);
});

test("the time that a cache file takes to load is no silence of the node", async (cluster) => {
  const [node, warnings, { now }] = [await cluster.node(), [], performance];
  await cluster.client(node).topic("t").set("k", "new");
  const nodes = new Nodes([node.url], { timeout: 60_000 }, (it) => warnings.push(it));
  cluster.cleanups.push(() => nodes.close());
  cluster.cleanups.push(() => delete performance.now);
  // The load takes an hour, and then the clock stands still.
  const load = () => {
    const later = now.call(performance) + 3_600_000;
    performance.now = () => later;
    return { records: new Map(), position: "", currentAt: 0, members: 1, cluster: [] };
  };
  const cache = { load, save: async () => true, cost: 0 };
  const view = await View.open(nodes, new Set(), "t", { prefix: "", cache, renewals: true });
  cluster.cleanups.push(() => view.close());
  assert.deepEqual([view.get("k"), warnings], ["new", []]);
});

unitTest("a refusal ends the upload that it has overtaken", async (t) => {
  const server = createServer({ pauseOnConnect: true }, (socket) => {
    t.after(() => socket.destroy());
    socket.write("HTTP/1.1 413 Too Large\r\nContent-Length: 0\r\n\r\n");
  });
  t.after(() => server.close());
  await once(server.listen(0, "127.0.0.1"), "listening");
  const { port } = server.address();
  const request = { method: "PUT", path: "/", headers: {}, body: new Uint8Array(32 << 20) };
  const { reply } = new Endpoint(`http://127.0.0.1:${port}`).send(request);
  const [socket] = globalAgent.sockets[globalAgent.getName({ host: "127.0.0.1", port })];
  assert.equal(await (await reply).read(), undefined);
  assert.ok(socket.destroyed);
});
