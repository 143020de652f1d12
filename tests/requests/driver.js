// Carries out one operation for each line of stdin with the JavaScript client, and prints its outcome.

import { createInterface } from "node:readline";
import { Gossiper, GossiperError } from "../../clients/javascript/src/index.js";

const ifUnchanged = async (topic) => ({ ifMatch: (await topic.entry("p/old")).id });

const OPERATIONS = {
  get: (topic) => topic.get("p/old"),
  keys: async (topic) => (await topic.entries())[0].value,
  history: async (topic) => (await topic.history().next()).value.text,
  view: async (topic) => (await topic.view()).get("p/old"),
  set: (topic) => topic.set("new", "new"),
  large: (topic) => topic.set("new", "x".repeat(1e6)),
  publish: (topic) => topic.publish("new"),
  prefix: (topic) => topic.removePrefix("p/"),
  removal: (topic, gossiper) => gossiper.removeReader(topic.name),
  batch: (topic) => topic.publishBatch(["one", "two"]),
  set_if_absent: (topic) => topic.set("new", "new", { ifAbsent: true }),
  set_if_match: async (topic) => topic.set("p/old", "new", await ifUnchanged(topic)),
  remove: (topic) => topic.remove("p/old"),
  remove_if_match: async (topic) => topic.remove("p/old", await ifUnchanged(topic)),
  restore: (topic) => topic.restore("p/old"),
  import: (topic) => topic.importKeys('{"key":"a","payload":""}', { prune: true }),
  large_import: (topic) => {
    const line = (_, key) => JSON.stringify({ key: `${key}`, payload: "x".repeat(500) });
    return topic.importKeys(Array.from({ length: 1e4 }, line).join("\n"));
  },
  hold: (topic) => topic.hold("new", "new", { ttl: 600_000 }),
  confirm: async (topic) => {
    const messages = topic.messages({ reader: topic.name, autoConfirm: false });
    return messages.confirm((await messages.next()).value);
  },
};

createInterface(process.stdin).on("line", async (line) => {
  const { id, operation, urls, topic, timeout, retryFor, token } = JSON.parse(line);
  const times = { timeout: timeout * 1000, retryFor: retryFor * 1000 };
  const gossiper = new Gossiper(urls, { ...times, token: token ?? undefined, onWarning() {} });
  try {
    const result = await OPERATIONS[operation](gossiper.topic(topic), gossiper);
    console.log(JSON.stringify({ id, ok: true, text: String(result) }));
  } catch (error) {
    // Node prints the stack of an uncaught error, so that must have the whole message, too.
    const ok = error instanceof GossiperError && error.stack.includes(error.message) ? false : null;
    console.log(JSON.stringify({ id, ok, text: ok === null ? error.stack : error.message }));
  } finally {
    await gossiper.close();
  }
});
