// The time that a view spends on asking a second node about expired keys.

import assert from "node:assert/strict";
import { test } from "node:test";
import { RefusedError, UnavailableError } from "../src/errors.js";
import { ExpiryCheck } from "../src/expiries.js";

/** The other nodes, in virtual time. Each has a delay, and only the key "held" has a value. */
class Others {
  now = 0;
  check = new ExpiryCheck(this);

  constructor(delays) {
    Object.assign(this, { delays, urls: ["present", ...Object.keys(delays)] });
  }

  async send(url, { path, timeout }) {
    this.now += Math.min(this.delays[url], timeout);
    if (this.delays[url] > timeout) {
      this.urls = [...this.urls.filter((it) => it !== url), url];
      throw new UnavailableError("no answer");
    }
    if (!path.endsWith("/held")) throw new RefusedError("the key has no value", 404);
    return { headers: new Map([["gossiper-id", "renewal"]]) };
  }

  async expire(...keys) {
    const fields = { topic: "t", id: "old", reason: "expired" };
    const events = keys.map((key) => ({ kind: "removed", data: { key, ...fields } }));
    performance.now = () => this.now;
    return this.check.findRenewal("present", events).finally(() => delete performance.now);
  }
}

test("hung and slow nodes get a small part of the time", async () => {
  for (const delay of [100, 450, 60_000]) {
    for (const [count, pause] of [1, 2, 9].flatMap((it) => [0, 10, 300].map((ms) => [it, ms]))) {
      const urls = Array.from({ length: count }, (_, index) => `n${index}`);
      const others = new Others(Object.fromEntries(urls.map((url) => [url, delay])));
      // A quiet day doesn't save up time for later questions.
      const start = (others.now = 86_400_000);
      for (let [chunk, waited] = [0, 0]; chunk < 40; chunk++, others.now += pause) {
        const before = others.now;
        await others.expire("a", "b", "c", "d");
        waited += others.now - before;
        assert.ok(waited > 0 && waited <= 1500 + (others.now - start) / 4, `${[delay, count]}`);
      }
      others.now += 6000;
      for (const url of urls) others.delays[url] = 0;
      assert.ok(urls.includes(await others.expire("held")));
    }
  }
});

test("a healthy node is asked despite a hung node and many expiries", async () => {
  const others = new Others({ hung: 60_000, healthy: 2 });
  for (let chunk = 0; chunk < 40; chunk++) assert.ok(!(await others.expire("a", "b", "c")));
  assert.equal(await others.expire("..", "a", "held"), "healthy");
});
