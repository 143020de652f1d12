// Writes that too few nodes confirm.

import assert from "node:assert/strict";
import { GossiperError, ReachError } from "gossiper";
import { take, test } from "./cluster.js";

for (const option of ["reach", "zones"]) {
  test(`a write that misses its ${option} throws, and is stored once`, async (cluster) => {
    const [topic, ids] = [cluster.client(await cluster.node("--zone", "eu")).topic("t"), []];
    for (const [method, ...given] of [
      ["publish", "a"],
      ["publishBatch", ["b", "c"]],
      ["set", "k", "v"],
      ["remove", "k"],
      ["restore", "k"],
    ]) {
      await assert.rejects(topic[method](...given, { [option]: 2, reachTimeout: 10 }), (error) => {
        assert.match(error.message, new RegExp(`is stored at .*met ${option}=2`));
        assert.equal(error.receipt.reached, false);
        ids.push(...(error.receipt.ids ?? [error.receipt.id]));
        return error instanceof ReachError;
      });
    }
    assert.deepEqual(await take(topic.history(), Infinity, "id"), ids);
    // A handler that retries after an `UnavailableError` must not catch it.
    assert.equal(Object.getPrototypeOf(ReachError), GossiperError);
  });
}

test("the key of the error waits again, without a second write", async (cluster) => {
  const node = await cluster.node();
  const topic = cluster.client(node).topic("t");
  const error = await topic.publish("a", { reach: 2, reachTimeout: 10 }).catch((error) => error);
  await cluster.node("--join", node.address);
  const options = { reach: 2, reachTimeout: 60_000, idempotencyKey: error.idempotencyKey };
  const { reached, id, at } = await topic.publish("a", options);
  assert.deepEqual([reached, id, at.length], [true, error.receipt.id, 2]);
  assert.deepEqual(await take(topic.history()), ["a"]);
});

test("a hold needs no second node", async (cluster) => {
  const topic = cluster.client([await cluster.node(), await cluster.node()]).topic("t");
  assert.ok((await topic.hold("k", "v", { ttl: 600_000 })).isHeld);
});
