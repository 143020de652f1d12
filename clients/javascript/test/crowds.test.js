// Many streams of one client.

import assert from "node:assert/strict";
import { UnavailableError } from "gossiper";
import { EVENTS, Nodes } from "../src/nodes.js";
import { test, waitUntil } from "./cluster.js";

const many = (make) => Array.from({ length: 100 }, make);

/** Counts the requests to these servers. `most` is the most streams that were opening to one. */
function countRequests(cluster, servers) {
  const [{ fetch }, counts] = [globalThis, { probes: 0, streams: 0, most: 0 }];
  const opening = Object.fromEntries(servers.map(({ url }) => [url, 0]));
  cluster.cleanups.push(() => (globalThis.fetch = fetch));
  globalThis.fetch = (url, request) => {
    const { origin, pathname } = new URL(url);
    if (pathname === "/v1/members") counts.probes++;
    if (pathname !== "/v1/events") return fetch(url, request);
    counts.streams++;
    counts.most = Math.max(counts.most, ++opening[origin]);
    return fetch(url, request).finally(() => opening[origin]--);
  };
  return counts;
}

test("views share their probes, open in turns, and fail over", async (cluster) => {
  const nodes = await cluster.nodes(3);
  const [topic, stop] = [cluster.client(nodes).topic("t"), new AbortController()];
  await topic.set("k", "1", { reach: 3 });
  const counts = countRequests(cluster, nodes);
  const aborted = topic.view({ signal: stop.signal });
  const opening = Promise.all(many(() => topic.view()));
  setImmediate(() => stop.abort());
  await assert.rejects(aborted, { name: "AbortError" });
  const views = await opening;
  assert.ok(counts.probes < 150 && counts.most <= 32, JSON.stringify(counts));
  await nodes[0].kill();
  await topic.set("k", "2");
  await waitUntil(() => views.every((view) => view.get("k") === "2"));
});

test("the streams that wait for a silent node fail together", async (cluster) => {
  const silent = await cluster.serve(() => {});
  const counts = countRequests(cluster, [silent]);
  const nodes = new Nodes([silent.url], { timeout: 100 }, assert.fail);
  const open = () => nodes.open(silent.url, { path: "/v1/events", expects: EVENTS });
  for (const streams of [32, 64]) {
    await Promise.all(many(() => assert.rejects(open(), UnavailableError)));
    assert.equal(counts.streams, streams);
  }
});
