// Carries out one operation for each line of stdin with the JavaScript client, and prints its outcome.

import { createInterface } from "node:readline";
import { Gossiper, GossiperError } from "../../clients/javascript/src/index.js";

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
};

createInterface(process.stdin).on("line", async (line) => {
  const { id, operation, urls, topic, timeout, retryFor, token } = JSON.parse(line);
  const times = { timeout: timeout * 1000, retryFor: retryFor * 1000 };
  const gossiper = new Gossiper(urls, { ...times, token: token ?? undefined, onWarning() {} });
  try {
    const result = await OPERATIONS[operation](gossiper.topic(topic), gossiper);
    console.log(JSON.stringify({ id, ok: true, text: String(result) }));
  } catch (error) {
    const ok = error instanceof GossiperError ? false : null;
    console.log(JSON.stringify({ id, ok, text: ok === null ? error.stack : error.message }));
  } finally {
    await gossiper.close();
  }
});
