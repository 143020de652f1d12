// Imports at a node that has missed changes, and from other programs' exports.

import assert from "node:assert/strict";
import { execSync } from "node:child_process";
import { test, waitUntil } from "./cluster.js";

const fileOf = (values) =>
  Object.entries(values)
    .map(([key, payload]) => `${JSON.stringify({ key, payload })}\n`)
    .join("");
const valuesOf = async (topic) =>
  Object.fromEntries((await topic.entries()).map(({ key, value }) => [key, value]));

/** Returns a node that is down, and a node that has missed its last changes. */
async function outage(cluster) {
  const [down, stale] = await cluster.nodes(2);
  const topic = cluster.client(down).topic("t");
  for (const key of ["switch", "same"]) {
    await topic.set(key, "good", { reach: 2, reachTimeout: 60_000 });
  }
  await stale.kill();
  await topic.set("switch", "bad");
  await topic.set("extra", "bad");
  await down.kill();
  return { down, stale: await stale.start() };
}

test("a stale node takes the differences, but can't vouch for the rest", async (cluster) => {
  const [{ stale }, warnings] = [await outage(cluster), []];
  const onWarning = (warning) => warnings.push(warning);
  const topic = cluster.client(stale, { retryFor: 0, onWarning }).topic("t");
  const preview = await topic.importKeys(fileOf({ switch: "good" }), { dryRun: true });
  assert.deepEqual(preview.unchanged, ["switch"]);
  assert.match(warnings.join(), /isn't current/);
  const refusal = { name: "UnavailableError", message: /changed 1 of the keys.*isn't current/ };
  await assert.rejects(topic.importKeys(fileOf({ switch: "good", fix: "1" })), refusal);
  assert.equal(await topic.get("fix"), "1");
  const plan = await topic.importKeys(fileOf({ fix: "2", new: "1" }));
  assert.deepEqual(plan, { added: ["new"], changed: ["fix"], removed: [], unchanged: [] });
  await assert.rejects(topic.importKeys(fileOf({ fix: "3" }), { prune: true }), /changed 4 of/);
  assert.deepEqual(await valuesOf(topic), { fix: "3" });
});

test("an import ends its work when its node has caught up", async (cluster) => {
  const { down, stale } = await outage(cluster);
  const topic = cluster.client(stale).topic("t");
  const values = { fix: "1", same: "good", switch: "good" };
  const importing = topic.importKeys(fileOf(values), { prune: true });
  await waitUntil(() => topic.get("fix"));
  await down.start();
  const plan = { added: ["fix"], changed: ["switch"], removed: ["extra"], unchanged: ["same"] };
  assert.deepEqual(await importing, plan);
  assert.deepEqual(await valuesOf(topic), values);
});

test("the advice for Consul leaves out folders", async (cluster) => {
  const topic = cluster.client(await cluster.node()).topic("t");
  const entries = Object.entries({ "shop/": "", "shop/empty": "", motd: "aGk=" });
  const input = JSON.stringify(entries.map(([key, value]) => ({ key, flags: 0, value })));
  const { message } = await topic.importKeys(input).catch((error) => error);
  await topic.importKeys(execSync(message.match(/jq .*'/)[0], { input }));
  assert.deepEqual(await valuesOf(topic), { motd: "hi", "shop/empty": "" });
});
