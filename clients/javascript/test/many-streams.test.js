// Many streams of one client.

import assert from "node:assert/strict";
import channels from "node:diagnostics_channel";
import { EVENTS, Nodes } from "../src/nodes.js";
import { test, waitUntil } from "./cluster.js";

const many = (make) => Array.from({ length: 100 }, make);

/** Counts the requests by path. */
function countRequests(cluster) {
  const counts = {};
  const count = ({ request }) => {
    const [path] = request.path.split("?");
    counts[path] = (counts[path] ?? 0) + 1;
  };
  channels.subscribe("http.client.request.created", count);
  cluster.cleanups.push(() => channels.unsubscribe("http.client.request.created", count));
  return counts;
}

test("views share their probes, and fail over", async (cluster) => {
  const nodes = await cluster.nodes(3);
  const [topic, stop] = [cluster.client(nodes).topic("t"), new AbortController()];
  await topic.set("k", "1", { reach: 3, reachTimeout: 60_000 });
  const counts = countRequests(cluster);
  const aborted = topic.view({ signal: stop.signal });
  const opening = Promise.all(many(() => topic.view()));
  setImmediate(() => stop.abort());
  await assert.rejects(aborted, { name: "AbortError" });
  const views = await opening;
  assert.ok(counts["/v1/members"] < 150, JSON.stringify(counts));
  await nodes[0].kill();
  await topic.set("k", "2");
  await waitUntil(() => views.every((view) => view.get("k") === "2"));
});

test("streams open in turns, and those that hang give up their turns", async (cluster) => {
  const silent = await cluster.serve(() => {});
  const counts = countRequests(cluster);
  const nodes = new Nodes([silent.url], { timeout: Infinity }, assert.fail);
  const opening = many(() => nodes.open(silent.url, { path: "/v1/events", expects: EVENTS }));
  assert.equal(counts["/v1/events"], 32);
  await waitUntil(() => counts["/v1/events"] === 100);
  nodes.close();
  for (const { error } of await Promise.all(opening)) assert.match(error.message, /closed/);
});
