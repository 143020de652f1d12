// One measurement for run.py. It prints the CPU seconds of the work, without the start.
// Usage: node client.js SYSTEM URL CASE COUNT SIZE NAME

const [system, url, kind, countText, size, name] = process.argv.slice(2);
const [count, value] = [Number(countText), "v".repeat(Number(size))];
const [KEYS, WARM_UP] = [100, 500];
const reader = `reader-${process.pid}`;

/** @param {() => Promise<unknown>} work */
async function timed(work) {
  const before = process.cpuUsage();
  await work();
  const used = process.cpuUsage(before);
  console.log((used.user + used.system) / 1e6);
}

/** @param {(key: string) => Promise<unknown>} get @param {(key: string) => Promise<unknown>} put */
async function request(get, put) {
  const [call, width] = [kind === "get" ? get : put, kind === "set-16" ? 16 : 1];
  /** @param {number} end */
  const runTo = (end) =>
    Promise.all(
      Array.from({ length: width }, async (_, first) => {
        for (let number = first; number < end; number += width) await call(`k${number % KEYS}`);
      }),
    );
  await runTo(WARM_UP);
  await timed(() => runTo(count));
}

/** @template T @param {AsyncIterable<T>} messages @param {(message: T) => void} [handle] */
async function take(messages, handle) {
  let left = count;
  for await (const message of messages) {
    handle?.(message);
    if (--left === 0) return;
  }
  throw new Error(`${left} messages are missing`);
}

async function withGossiper() {
  const { Gossiper } = await import("../../clients/javascript/src/index.js");
  const client = new Gossiper(url, { timeout: 60_000 });
  const topic = client.topic(name);
  await client.members();
  if (kind === "history") {
    await timed(() => take(topic.history()));
  } else if (kind === "reader") {
    await timed(async () => {
      const messages = topic.messages({ reader, autoConfirm: true });
      await take(messages);
      await messages.confirm();
    });
  } else {
    await request(
      (key) => topic.get(key),
      (key) => topic.set(key, value),
    );
  }
  await client.close();
}

async function withNats() {
  const { connect } = await import("@nats-io/transport-node");
  const { jetstream, jetstreamManager } = await import("@nats-io/jetstream");
  const { Kvm } = await import("@nats-io/kv");
  const client = await connect({ servers: url });
  const [{ consumers }, manager] = [jetstream(client), await jetstreamManager(client)];
  if (kind === "history") {
    await timed(async () =>
      take(await (await consumers.get(name)).consume({ max_messages: 1000 })),
    );
  } else if (kind === "reader") {
    await timed(async () => {
      await manager.consumers.add(name, { durable_name: reader, ack_policy: "explicit" });
      const messages = await (await consumers.get(name, reader)).consume({ max_messages: 500 });
      await take(messages, (message) => message.ack());
      await client.flush();
    });
  } else {
    const bucket = await new Kvm(client).open(name);
    await request(
      (key) => bucket.get(key),
      (key) => bucket.put(key, value),
    );
  }
  await client.close();
}

await (system === "nats" ? withNats() : withGossiper());
