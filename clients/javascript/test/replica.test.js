// The rules of views and `latest()`, without nodes and without waiting.

import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { test } from "node:test";
import { Cache } from "../src/cache.js";
import { digestOf } from "../src/records.js";
import { Replica } from "../src/replica.js";
import { statusOfEvent } from "../src/status.js";
import { PACKAGE } from "./cluster.js";

function dataOf([key, version, ...rest]) {
  if (version === undefined) return { topic: "t", key };
  const options = Object.fromEntries(rest.map((it) => it.split("=")));
  const { by = 1, age = 0, ttl, left = ttl } = options;
  return {
    ...{ topic: "t", key, id: `${by}-1-${version}`, time_ms: Date.now() - age * 1000 },
    version: options.version ? undefined : Number(version),
    lifetime_ms: ttl && ttl * 1000,
    expires_in_ms: left && left * 1000,
  };
}

async function reloaded(memory, renewals) {
  const folder = mkdtempSync(`${tmpdir()}/gossiper-`);
  const cache = new Cache(`${folder}/cache.json`, "t", "", assert.fail);
  await cache.load();
  await cache.save(memory);
  const replica = new Replica(["t"], "", () => {}, await cache.load(), renewals);
  rmSync(folder, { recursive: true });
  return replica;
}

/** Returns the replica, and the values that it has delivered. */
async function play(steps) {
  const values = new Map();
  let [replica, now, status] = [new Replica(["t"], "", () => {}), performance.now(), {}];
  const handle = (kind, data) => {
    for (const { key, payload } of replica.handle({ id: "", kind, data }, now)) {
      if (payload) values.set(key, payload);
      else values.delete(key);
    }
  };
  for (const step of steps) {
    const [kind, ...words] = step.replace(/ \+$/, "").split(" ");
    const together = step.endsWith(" +");
    if (kind === "has") {
      assert.deepEqual([...values].map((it) => it.join("=")).sort(), words, step);
    } else if (kind === "current" || kind === "stale") {
      assert.equal(replica.isCurrent, kind === "current", step);
    } else if (kind === "lost_keys") {
      assert.deepEqual(
        replica.lost.names.map(([, key]) => key),
        words,
        step,
      );
    } else if (kind === "reload") {
      replica = await reloaded(
        { ...replica.memory, ...(words[0] && { cluster: [] }) },
        replica.renewals,
      );
    } else if (kind === "no_renewals") {
      replica = new Replica(["t"], "", () => {}, undefined, false);
    } else if (kind === "doubt") {
      assert.ok(replica.hasDoubt);
    } else if (kind === "beat") {
      handle("heartbeat");
    } else if (kind === "resumed") {
      const digest = digestOf(words.map((version) => ({ data: dataOf(["k", version]) })));
      handle(kind, { digest: digest.toString(16) });
    } else if (kind === "connect" || kind === "status") {
      const counts = words.find((it) => it.includes("/")) ?? "3/3";
      const [members_up, members] = counts.split("/").map(Number);
      const cluster = /of=(.*)/.exec(step)?.[1].split(",");
      const former_members = Number(/former=(\d+)/.exec(step)?.[1] ?? 0);
      status = { status: words[0], members_up, members, former_members, cluster };
      if (kind === "connect") handle("connected", statusOfEvent(status));
      handle("status", status);
    } else if (kind === "removed_topic") {
      handle("status", { ...status, removed_topic: { topic: "t", version: Number(words[0]) } });
    } else if (kind === "wait") {
      now += words[0] * 1000;
      handle("tick");
    } else if (kind === "set") {
      const payload = /value=(\S+)/.exec(step)?.[1] ?? words[1];
      handle("message", { ...dataOf(words), payload, together });
    } else if (kind === "removed" || kind === "expired") {
      handle("removed", { ...dataOf(words), reason: kind, together });
    } else if (kind === "dropped") {
      handle("removed", { ...dataOf([words[0]]), version: Number(words[1]) });
    } else if (kind === "damaged") {
      handle("truncated", dataOf(words));
    } else {
      handle(kind);
    }
  }
  return { replica, values };
}

const cases = readFileSync(`${PACKAGE}../replica-cases.txt`, "utf8").trim().split("\n\n").slice(1);
for (const [title, ...steps] of cases.map((block) => block.split(/; |\n/))) {
  test(title, () => play(steps));
}

for (const end of ["caught_up", "patience", "lost"]) {
  test(`the position of a node that catches up takes effect with its values: ${end}`, async () => {
    const { replica } = await play(["connect catching_up", "set k 1"]);
    const handle = (id, kind, data, wait = 0) =>
      replica.handle({ id, kind, data }, performance.now() + wait);
    const caughtUp = { status: "caught_up", members_up: 3, members: 3 };
    handle("1.a", "live");
    assert.deepEqual([replica.position, replica.records.size], ["", 0]);
    if (end === "lost") {
      handle("", "connected", statusOfEvent(caughtUp));
      handle("", "live");
    } else if (end === "caught_up") {
      handle("", "status", caughtUp);
    } else {
      handle("", "tick", undefined, 3000);
    }
    const expected = end === "lost" ? ["", 0] : ["1.a", 1];
    assert.deepEqual([replica.position, replica.records.size], expected);
  });
}

// A view stays at each node for this many seconds.
const VISIT = 8;

/**
 * Yields the nodes of some failovers. A key has its version, and when its value ends: 0 for a
 * removal, and `Infinity` without a TTL.
 */
function* history(seed) {
  let [log, version, draws] = [[], 0, 0];
  const below = (count) => createHash("md5").update(`${seed} ${draws++}`).digest()[0] % count;
  const pick = (choices) => choices[below(choices.length)];
  for (let now = 0, end = (2 + below(6)) * VISIT; now < end; now += VISIT) {
    // A restore from a backup.
    if (below(7) === 0) log = log.slice(0, -1 - below(5));
    for (let count = below(5); count > 0; count--) {
      const ends = pick([Infinity, Infinity, 0, now + (1 + below(3)) * VISIT - 1]);
      // A change without a key removes the topic.
      log.push({ version: ++version, key: pick([..."abcdabcdabcd", undefined]), ends });
    }
    const isPartitioned = below(3) === 0;
    const known = log.filter((_, at) => !isPartitioned || at < log.length - 8 || below(2) === 0);
    const keys = new Map();
    for (const change of known) {
      if (!change.key) keys.clear();
      keys.set(change.key, change.key ? change : { ...change, ends: 0 });
    }
    const state = pick(["caught_up", "caught_up", "isolated", "catching_up"]);
    yield { state, now, keys: [...keys.values()], known: known.map((it) => it.version) };
  }
}

function stepOf({ key, version, ends }, now) {
  if (!key) return `removed_topic ${version}`;
  if (ends <= now) return `${ends ? "expired" : "removed"} ${key} ${version}`;
  return `set ${key} ${version}${ends < Infinity ? ` ttl=${ends - now}` : ""}`;
}

/** A view that resumes doesn't get the versions that it has `seen`. */
function connection({ state, now, keys }, seen) {
  const isSeen = (it) => seen?.includes(it.version);
  const changes = keys.filter((it) => !isSeen(it)).map((it) => stepOf(it, now));
  const kept = keys.filter((it) => isSeen(it) && it.ends > now).map((it) => it.version);
  const resumed = seen ? [["resumed", ...kept].join(" ")] : [];
  return ["lost", `connect ${state} of=c`, "restarted", ...changes, ...resumed, "live"];
}

test("a resumed view equals a freshly loaded one", async () => {
  const outcome = async (steps) => {
    const { replica, values } = await play(steps);
    const lost = replica.lost.names.map(([, key]) => key).sort();
    return { values, isCurrent: replica.isCurrent, lost };
  };
  let [resumptions, fallbacks] = [0, 0];
  for (let seed = 0; seed < Number(process.env.SEEDS ?? 150); seed++) {
    const [resuming, loading] = [[], []];
    let seen;
    for (const node of history(seed)) {
      const [full, end] = [connection(node), node.now + VISIT];
      const ended = node.keys.filter((it) => node.now < it.ends && it.ends <= end);
      const wait = `wait ${VISIT / 2}`;
      const stay = [wait, ...ended.map((it) => stepOf(it, end)), wait];
      resuming.push(...connection(node, seen));
      if (seen && (await play(resuming)).replica.hasDoubt) {
        resuming.push(...full);
        fallbacks++;
      } else if (seen?.length) resumptions++;
      resuming.push(...stay);
      loading.push(...full, ...stay);
      seen = node.known;
      const [resumed, steps] = [await outcome(resuming), resuming.join("; ")];
      assert.deepEqual(resumed, await outcome(loading), steps);
      if (node.state !== "caught_up") continue;
      const fresh = await outcome([...full, ...stay]);
      const differing = [..."abcd"].filter((it) => resumed.values.get(it) !== fresh.values.get(it));
      assert.deepEqual([resumed.isCurrent, resumed.lost], [!differing.length, differing], steps);
    }
  }
  assert.ok(resumptions > fallbacks && fallbacks > 0);
});

test("a kept key costs a scan only when its topic is removed", (t) => {
  const replica = new Replica(["t"], "", () => {});
  // Each scan ends with this call.
  const scans = t.mock.method(replica.lost, "retain").mock;
  const status = { status: "caught_up", members_up: 3, members: 3, cluster: ["prod"] };
  let now = performance.now();
  const handle = (kind, data) => replica.handle({ id: "", kind, data }, now);
  const set = (key, version) => handle("message", { ...dataOf([key, version]), payload: "v" });
  const wait = () => {
    now += 2000;
    handle("tick");
  };
  for (const keys of ["abcn", "abc"]) {
    handle("connected", statusOfEvent(status));
    handle("status", status);
    [...keys].forEach((key, index) => set(key, index + 1));
    handle("live");
  }
  for (let version = 6; version < 60; version++) {
    set("c", version);
    handle("status", status);
    wait();
  }
  assert.deepEqual([scans.callCount(), replica.lost.names], [2, [["t", "n"]]]);
  assert.match(replica.lost.describe(), /`gossiperd remove` settles .* To keep .* discards/);
  for (const version of [3, 4]) {
    handle("status", { ...status, removed_topic: { topic: "t", version } });
  }
  wait();
  wait();
  assert.deepEqual([scans.callCount(), replica.lost.names], [3, []]);
});

test("a lacking key is only lost to a view that was current within a day", async () => {
  const { replica: before } = await play(["connect caught_up of=prod", "set k 1", "live"]);
  const keeps = (hours) => {
    const memory = { ...before.memory, currentAt: Date.now() - hours * 3_600_000 };
    const replica = new Replica(["t"], "", () => {}, memory);
    replica.handle({ id: "", kind: "connected", data: { state: "caught_up", members: 3 } }, 0);
    return replica.handle({ id: "", kind: "live" }, 0).length === 0;
  };
  assert.deepEqual([23, 25].map(keeps), [true, false]);
});

test("a shared file keeps a key that its most current writer holds", async () => {
  const memory = async (steps, currentAt) => {
    const { replica } = await play(`no_renewals; connect caught_up; ${steps}`.split("; "));
    return { ...replica.memory, currentAt };
  };
  const current = await memory("set k 1 ttl=15 value=x; live; wait 100; beat", 2);
  for (const end of ["lost", "lost; wait 60", "expired k 20"]) {
    const departed = await memory(`set k 20 ttl=15 value=x; live; ${end}`, 1);
    for (const writers of [
      [current, departed],
      [departed, current],
    ]) {
      const folder = mkdtempSync(`${tmpdir()}/gossiper-`);
      const cache = new Cache(`${folder}/cache.json`, "t", "", assert.fail);
      await cache.load();
      for (const writer of writers) await cache.save(writer);
      const [[record], [held]] = [(await cache.load()).records.values(), current.records.values()];
      rmSync(folder, { recursive: true });
      assert.ok(record.data.payload === "x" && record.ends > held.ends - 5000, end);
    }
  }
});
