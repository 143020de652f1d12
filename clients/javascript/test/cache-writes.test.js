// Runs `clients/cache-cases.txt`.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { statusOfEvent } from "../src/status.js";
import { View } from "../src/view.js";
import { Watch } from "../src/watch.js";

const TICK = 250;
const STATUS = { status: "caught_up", members_up: 3, members: 3 };
const event = (kind, data) => ({ id: "", kind, data });
const CONNECT = [event("connected", statusOfEvent(STATUS)), event("status", STATUS)];

/** Stands in for a view's clock, node, and cache file. */
class Scene {
  time = 0;
  writes = 0;
  fails = false;
  file = { records: new Map() };
  version = 0;
  isLive = true;
  /** Ends the view's present read. */
  deliver;

  read() {
    return new Promise((resolve) => (this.deliver = resolve));
  }

  async load() {}

  async save(memory) {
    const hasFailed = this.fails;
    this.fails = false;
    this.writes++;
    if (!hasFailed) this.file = memory;
    return !hasFailed;
  }

  change(key, payload, ttl) {
    const version = ++this.version;
    const data = { topic: "t", key, id: `1-1-${version}`, version, time_ms: Date.now() };
    if (payload === undefined) return event("removed", data);
    const lifetime_ms = ttl && ttl * 1000;
    return event("message", { ...data, payload, lifetime_ms, expires_in_ms: lifetime_ms });
  }

  /** The view and `save` do no I/O, so they are done before the next turn of the event loop. */
  async send(...events) {
    this.deliver(events);
    await setImmediate();
  }

  async wait(seconds) {
    for (let tick = 0; tick < (seconds * 1000) / TICK; tick++) {
      this.time += TICK;
      await this.send(event(this.time % 1000 === 0 && this.isLive ? "heartbeat" : "tick"));
    }
  }

  async hold(count, ttl, seconds) {
    const ticksPerRound = (ttl * 1000) / 3 / TICK;
    for (let tick = 0; tick < (seconds * 1000) / TICK; tick++) {
      const changes = [];
      for (let number = tick % ticksPerRound; number < count; number += ticksPerRound) {
        changes.push(this.change(`h${number}`, "up", ttl));
      }
      this.time += TICK;
      await this.send(...changes);
    }
  }

  values() {
    const values = [...this.file.records.values()].filter(({ data }) => !data.removed);
    const rest = (ends) => (ends < Infinity ? `/${(ends - this.time) / 1000}` : "");
    return values.map(({ data, ends }) => `${data.key}=${data.payload}${rest(ends)}`).sort();
  }

  async play(steps) {
    const nodes = { check() {}, report: (warning) => assert.match(warning, /is damaged/) };
    const options = { prefix: "", cache: this, renewals: steps[0] !== "no_renewals" };
    const opening = View.open(nodes, new Set(), "t", options);
    await setImmediate();
    await this.send(...CONNECT, event("live"));
    const view = await opening;
    await this.wait(1);
    this.writes = 0;
    for (const [index, step] of steps.entries()) {
      const [kind, ...words] = step.split(" ");
      const place = steps.slice(0, index + 1).join("; ");
      if (kind === "set" || kind === "remove") {
        await this.send(this.change(...words));
      } else if (kind === "damaged") {
        await this.send(event("truncated", { topic: "t", key: words[0] }));
      } else if (kind === "connect") {
        await this.send(...CONNECT);
      } else if (kind === "lost" || kind === "live") {
        this.isLive = kind === "live";
        await this.send(event(kind));
      } else if (kind === "wait" || kind === "hold") {
        await this[kind](...words.map(Number));
      } else if (kind === "fail") {
        this.fails = true;
      } else if (kind === "close") {
        await view.close();
      } else if (kind === "writes") {
        assert.equal(this.writes, Number(words[0]), `${this.writes} writes at: ${place}`);
        this.writes = 0;
      } else if (kind === "file") {
        assert.deepEqual(this.values(), words, `${this.values()} at: ${place}`);
      } else {
        assert.equal(kind, "no_renewals");
      }
    }
  }
}

const text = readFileSync(new URL("../../cache-cases.txt", import.meta.url), "utf8");
for (const block of text.trim().split("\n\n").slice(1)) {
  const [title, ...steps] = block.split(/; |\n/);
  test(title, (context) => {
    const scene = new Scene();
    context.mock.method(performance, "now", () => scene.time);
    context.mock.method(Watch.prototype, "read", () => scene.read());
    return scene.play(steps);
  });
}
