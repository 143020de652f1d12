// What other runtimes lack, or do differently.

import assert from "node:assert/strict";
import { test } from "./cluster.js";

test("a write names no cache mode that Cloudflare Workers refuse", async (cluster) => {
  const topic = cluster.client(await cluster.node()).topic("t");
  const [{ fetch }, modes] = [globalThis, new Set()];
  cluster.cleanups.push(() => (globalThis.fetch = fetch));
  globalThis.fetch = (url, request) => {
    modes.add(`${request.method} ${request.cache}`);
    return fetch(url, request);
  };
  await topic.set("k", "v");
  await topic.get("k");
  assert.deepEqual([...modes], ["PUT undefined", "GET no-store"]);
});
