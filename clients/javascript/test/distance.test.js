// Over a delayed link, nothing needs a round trip for each message. The tests count requests.

import assert from "node:assert/strict";
import { once } from "node:events";
import net from "node:net";
import { take, test, waitUntil } from "./cluster.js";

const DELAY = 50;
const NUMBERS = Array.from({ length: 100 }, (_, number) => String(number));

/** Returns one topic twice: directly, and behind a link that delays all bytes. */
async function connect(cluster) {
  const node = await cluster.node("--in-memory");
  const link = { requests: 0, answers: Promise.resolve() };
  const carry = (from, to, gate) => {
    const later = (work) => setTimeout(() => gate().then(work), DELAY);
    from.on("data", (data) => later(() => to.write(data)));
    from.on("close", () => later(() => to.end())).on("error", () => {});
    cluster.cleanups.unshift(() => from.destroy());
  };
  const server = net.createServer((client) => {
    const upstream = net.connect(new URL(node.url).port, "127.0.0.1");
    client.on("data", (data) => (link.requests += data.includes(" HTTP/1.1\r\n")));
    carry(client, upstream, async () => {});
    carry(upstream, client, () => link.answers);
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  cluster.cleanups.push(() => server.close());
  const far = cluster.client({ url: `http://127.0.0.1:${server.address().port}` }).topic("t");
  return { near: cluster.client(node).topic("t"), far, link, node };
}

/** A slow machine gets more requests, because acknowledgements and reconnects follow the clock. */
async function withFewRequests(link, work) {
  const [before, began] = [link.requests, performance.now()];
  await work();
  const [requests, seconds] = [link.requests - before, (performance.now() - began) / 1000];
  assert.ok(requests <= 5 + 2 * seconds, `${requests} requests in ${seconds} s`);
}

for (const size of [1, 30_000]) {
  test(`a reader keeps up with live messages of ${size} bytes`, async (cluster) => {
    const { near, far, link, node } = await connect(cluster);
    const unacknowledged = async () => {
      const page = await fetch(`${node.url}/v1/topics/t/messages?reader=r`);
      return (await page.json()).messages.length;
    };
    const messages = await far.messages({ reader: "r", autoConfirm: true }).ready();
    const texts = NUMBERS.map((it) => it.padEnd(size));
    for (const text of texts) await near.publish(text);
    await withFewRequests(link, async () =>
      assert.deepEqual(await take(messages, texts.length), texts),
    );

    // The reader acknowledges while it waits, but not the message that ends its wait.
    const next = messages.next();
    await waitUntil(async () => (await unacknowledged()) === 0);
    await near.publish("unfinished");
    await next;
    await messages.close();
    assert.equal(await unacknowledged(), 1);
  });
}

test("a view keeps up with live changes", async (cluster) => {
  const { near, far, link } = await connect(cluster);
  const view = await far.view();
  await withFewRequests(link, async () => {
    for (const key of NUMBERS) await near.set(key, "on");
    await waitUntil(() => view.size === NUMBERS.length);
  });
});

test("a batch is one request, and concurrent writes don't wait for each other", async (cluster) => {
  const { near, far, link } = await connect(cluster);
  await far.publishBatch(NUMBERS);
  assert.equal(link.requests, 1);
  link.answers = waitUntil(async () => (await near.entries()).length === 10);
  await Promise.all(NUMBERS.slice(0, 10).map((key) => far.set(key, "on")));
  assert.equal(link.requests, 11);
});
