// Merges the values of one node after another, so that no key goes backwards. It does no I/O.

import { Grace } from "./grace.js";
import { LostKeys } from "./lost.js";
import {
  compare,
  covers,
  digestOf,
  hasLapsed,
  hasValue,
  isRenewal,
  nameOf,
  recordOf,
} from "./records.js";
import { WORST, areForeign, statusOfEvent } from "./status.js";

/** @import { Event } from "./cursors.js" */
/** @import { KeyRecord } from "./records.js" */

// A node that catches up usually needs less. After that, its values are better than none.
const CATCH_UP_WAIT = 2000;
// A node without seeds that restarts empty takes itself for a cluster, until its peers find it.
const PROBATION = 10_000;
// While the client changes nodes, TTLs wait this long: the next node may have their renewals.
const FAILOVER_WAIT = 2000;
// How far the clocks of the client and of a node may differ. Beyond it, new keys can be late.
const CLOCK_TOLERANCE = 60_000;
export const TOMBSTONES_MAX = 10_000;
// Nodes forget tombstones. That of an expired value can go an hour after its TTL if a limit passes
// it, and otherwise stays for the retention, by default a week. So a missing tombstone only
// suggests a loss to a replica that has been current within this time.
const AWAY_MAX = 24 * 3_600_000;
// Judging the values that a node lacks takes a scan. The removed topics of this time share one.
const RECHECK_STEP = 1000;

/**
 * The part of a replica that outlasts a connection, or with a cache file a restart.
 * @typedef {object} Memory
 * @property {Map<string, KeyRecord>} records
 * @property {string} position
 * @property {number} currentAt When the records were last known to be current, by `Date.now()`.
 * @property {number} members
 * @property {string[]} cluster The ids of the records' cluster, if a node has named them.
 */

/**
 * The client's copy of some keys. Each connection brings all values again, then changes.
 *
 * - A newer change of a key replaces an older one, whichever node sends it.
 * - Only a *trusted* node proves by its silence that a key is gone, and only it can add a key that
 *   is older than the time when the replica was last current. A trusted node has caught up. One
 *   that knows fewer members than the replica must outlast `PROBATION`.
 *   Members that the node knows to have left count as known.
 * - If a trusted node keeps an older value, the replica's change is *lost*, unless that change only
 *   renews the node's value. The replica keeps a lost change, but isn't current.
 * - A value without a TTL that a trusted node lacks is lost, too, unless the node has a tombstone
 *   for the key or its topic, or belongs to another cluster.
 * - Records that were loaded from a `Memory` are discarded if a node that has caught up belongs to
 *   another cluster.
 * - The node ends the TTLs of the values that it has. The replica ends the others. An expired
 *   value doesn't return.
 * - A *run* of changes that the node marks as `together` takes effect with its last one.
 * - A node that has `resumed` leaves out values, and sends their digest. If the values that it
 *   hasn't mentioned have that digest, they count as sent. Otherwise, the connection is void.
 * - Without `renewals`, held keys get some `Grace` when the replica loses a current node.
 *
 * Besides a node's events, it takes `connected`, `lost`, and `tick` from its `Watch`.
 */
export class Replica {
  /** Whether a node has sent all its values once. */
  isComplete = false;
  lost = new LostKeys();
  /** It needs all values and tombstones: it keeps a value that the node lacks, or is void. */
  hasDoubt = false;
  #isVoid = false;
  #grace;
  /** When to judge the values that the node lacks. */
  #recheckAt = Infinity;
  /**
   * The versions of the node's tombstones of topics, until that time.
   * @type {Map<string, number>}
   */
  #removedTopics = new Map();
  /** The records may be from any cluster, until the replica has been current. */
  #isUnmarked;
  #warn;
  /** The names whose records are from a `Memory`, while its cluster is in doubt. */
  #loaded;
  /** @type {string[]} */
  #nodeCluster = [];
  /** The node has caught up, and belongs to another cluster than the records. */
  #isForeign = false;
  #currentAt;
  #members;
  /** Oldest first. @type {Set<string>} */
  #tombstones = new Set();
  /** @type {any[]} */
  #updates = [];
  #status = WORST;
  /** The headers of a stream don't say, but its first event does. @type {number | undefined} */
  #formerMembers;
  #began = performance.now();
  #liveUntil = this.#began;
  #laggingSince = Infinity;
  /** The node's values, and its tombstones for our values. @type {Map<string, KeyRecord>} */
  #atNode = new Map();
  /** @type {Set<string>} */
  #damaged = new Set();
  /** @type {Map<string, { kind: string, data: any }>} */
  #run = new Map();
  /** The node's last position. It takes effect when the values before it are merged. */
  #nextPosition = "";
  /** Whether the present node has sent `live`. */
  #hasAll = false;
  /** It stays if the node finds more members, because their values come later. */
  #isOnProbation = false;
  #isTrusted = false;
  #isUsable = false;
  /** No TTL that is up to the replica ends before this. */
  #nextEnd = -Infinity;

  /**
   * @param {string[]} patterns @param {string} prefix
   * @param {(warning: string) => void} warn @param {Memory} [memory]
   */
  constructor(patterns, prefix, warn, memory, renewals = true) {
    this.patterns = patterns;
    this.prefix = prefix;
    /** @type {Map<string, KeyRecord>} */
    this.records = memory?.records ?? new Map();
    this.position = memory?.position ?? "";
    this.cluster = memory?.cluster ?? [];
    this.#loaded = new Set(this.records.keys());
    this.#isUnmarked = this.cluster.length === 0;
    this.renewals = renewals;
    this.#grace = new Grace(renewals ? [] : this.records);
    this.#warn = warn;
    this.#currentAt = memory?.currentAt ?? 0;
    this.#members = memory?.members ?? 0;
    for (const [name, record] of this.records) if (!hasValue(record)) this.#tombstones.add(name);
  }

  /** @returns {Memory} */
  get memory() {
    const [{ position, cluster }, records] = [this, new Map(this.records)];
    for (const [name, ends] of this.#grace.ifBegun(this.#confirmed())) {
      const record = records.get(name);
      if (record && ends > record.ends) records.set(name, { ...record, ends });
    }
    const [currentAt, members] = [this.#currentAt, this.#members];
    return { records, position, currentAt, members, cluster };
  }

  /** The seconds since it was last current. */
  get away() {
    return Math.max(0, Math.ceil((Date.now() - this.#currentAt) / 1000));
  }

  /** Whether all values of the present node are merged. */
  get isLive() {
    return this.#hasAll && this.#isUsable;
  }

  /** A node holds `live` back while a key is damaged. That must not stop the other keys. */
  get isShowable() {
    return this.isLive || this.#damaged.size > 0;
  }

  get isCurrent() {
    return this.isLive && this.#isTrusted && this.#damaged.size === 0 && this.lost.size === 0;
  }

  /** Why the replica isn't current, though its node answers. */
  get problem() {
    const [{ state, up, members }, [damaged]] = [this.#status, this.#damaged];
    if (this.lost.size > 0) return this.lost.describe();
    if (damaged) {
      const [topic, key] = JSON.parse(damaged);
      return `${describe({ topic, key })} is damaged, and waits for a repair`;
    }
    if (state !== "caught_up" && members > 0) {
      return `the node is ${state.replace("_", " ")}, with ${up} of ${members} members up`;
    }
    if (this.#hasAll && this.#isOnProbation && !this.#isTrusted) {
      return "the node knows fewer members than the last one, and may have lost its data";
    }
    return "no node has sent all its values lately";
  }

  /**
   * Returns the changes that are new, including renewals.
   * @param {Event} event @param {number} now
   */
  handle({ id, kind, data }, now) {
    switch (kind) {
      case "lost":
      case "connected":
        this.#status = data ?? WORST;
        this.#formerMembers = undefined;
        this.#nodeCluster = [];
        this.#laggingSince = Infinity;
        this.#isOnProbation = false;
        this.#begin(now);
        break;
      case "restarted":
        this.#begin(now);
        break;
      case "status":
        this.#takeStatus(data, now);
        break;
      case "resumed":
        this.#resume(BigInt(`0x${data.digest}`));
        break;
      case "live":
        this.#hasAll = !this.#isVoid;
        break;
      case "message":
      case "removed":
      case "truncated":
        if (!this.#isVoid && data.key !== undefined) this.#gather(kind, data, now);
    }
    this.#judge(now, kind === "live");
    if (!this.#hasAll || !this.#isTrusted) this.#grace.begin(this.#confirmed());
    else if (!this.renewals && kind !== "tick" && this.#grace.onSign(now)) this.#mergeAll(now);
    if (this.#hasAll && this.#isTrusted && now >= this.#recheckAt) this.#judgeLacking(now);
    if (this.#hasAll && this.#isTrusted && this.lost.declareDue(now)) {
      this.#warn(this.lost.describe());
    }
    this.#noteCluster();
    if (kind === "tick") {
      const hasWaited = this.#hasAll || now >= this.#liveUntil + FAILOVER_WAIT;
      if (this.#isUsable && hasWaited) this.#expire(now);
    } else if (this.isCurrent) {
      this.#currentAt = Date.now();
      this.#isUnmarked = false;
    }
    if (this.#hasAll && id.includes(".") && this.#run.size === 0) this.#nextPosition = id;
    if (this.isLive) {
      this.isComplete = true;
      this.position = this.#nextPosition || this.position;
      this.#nextPosition = "";
    }
    return this.#updates.splice(0);
  }

  /** Ends the TTLs that are due, without waiting for a node. @param {number} now */
  expire(now) {
    this.#expire(now);
    return this.#updates.splice(0);
  }

  /** @param {any} data @param {number} now */
  #takeStatus(data, now) {
    const { former_members = 0, cluster = [], removed_topic: removed } = data;
    if (!this.lost.isEmpty && String(cluster) !== String(this.#nodeCluster)) this.#recheckAt = now;
    this.#status = statusOfEvent(data);
    this.#formerMembers = former_members;
    this.#nodeCluster = cluster;
    // The node sends `removed` for its own keys, so this only matters for those that it lacks.
    if (!removed || (this.isCurrent && this.lost.isEmpty)) return;
    const version = Math.max(removed.version, this.#removedTopics.get(removed.topic) ?? 0);
    this.#removedTopics.set(removed.topic, version);
    this.#recheckAt = Math.min(this.#recheckAt, now + RECHECK_STEP);
  }

  /** @param {number} now */
  #begin(now) {
    if (this.#hasAll) this.#liveUntil = now;
    this.#grace.begin(this.#confirmed());
    this.#began = now;
    this.#atNode.clear();
    this.#damaged.clear();
    this.#run.clear();
    this.#nextPosition = "";
    this.#removedTopics.clear();
    this.#hasAll = this.#isTrusted = this.#isUsable = this.#isVoid = this.hasDoubt = false;
    this.#recheckAt = Infinity;
    this.#nextEnd = -Infinity;
  }

  /**
   * Decides how far to believe the node. If that is further than before, it merges again.
   * @param {number} now @param {boolean} mustMerge
   */
  #judge(now, mustMerge) {
    const { state, members } = this.#status;
    const isLagging = state === "catching_up";
    this.#members = Math.max(this.#members, members);
    this.#laggingSince = isLagging ? Math.min(this.#laggingSince, now) : Infinity;
    const isUsable = !isLagging || now >= this.#laggingSince + CATCH_UP_WAIT;
    let isTrusted = state === "caught_up";
    const hasForgotten = members + (this.#formerMembers ?? 0) < this.#members;
    if (hasForgotten && state === "caught_up") isTrusted = this.#formerMembers !== undefined;
    this.#isOnProbation ||= isTrusted && hasForgotten;
    if (this.#isOnProbation) isTrusted &&= now >= this.#began + PROBATION;
    if (isTrusted && members > 0) this.#members = members;
    mustMerge ||= (isUsable && !this.#isUsable) || (isTrusted && !this.#isTrusted);
    const isForeign = state === "caught_up" && areForeign(this.cluster, this.#nodeCluster);
    if (isForeign && !this.#isForeign && this.#loaded.size > 0) {
      this.#warn("the cache file is from another cluster; discarding its values");
      this.#currentAt = 0;
      mustMerge = true;
    }
    this.#isForeign = isForeign;
    this.#isUsable = isUsable;
    this.#isTrusted = isTrusted;
    if (mustMerge && isUsable) this.#mergeAll(now);
  }

  /** The records only count as those of another cluster once they agree with its node. */
  #noteCluster() {
    if (this.#nodeCluster.length === 0 || this.#nodeCluster === this.cluster) return;
    const agrees = this.isCurrent && !this.lost.hasSuspects;
    if (!agrees && areForeign(this.cluster, this.#nodeCluster)) return;
    this.cluster = this.#nodeCluster;
    this.#loaded.clear();
  }

  /** The records that the present node has, too. */
  *#confirmed() {
    for (const entry of this.#atNode) if (this.records.get(entry[0]) === entry[1]) yield entry;
  }

  /** @param {bigint} digest */
  #resume(digest) {
    const kept = [...this.records]
      .filter(([name, it]) => hasValue(it) && !this.#atNode.has(name) && !this.#damaged.has(name))
      // Without renewals, the ids of held keys are out of date, so the node sends all of those.
      .filter(([, { ends }]) => this.renewals || ends === Infinity);
    if (digestOf(kept.map(([, record]) => record)) !== digest) {
      this.#isVoid = this.hasDoubt = true;
      return;
    }
    for (const [name, record] of kept) {
      this.#atNode.set(name, record);
      this.#loaded.delete(name);
      this.lost.clear(name);
    }
  }

  /** @param {string} kind @param {any} data @param {number} now */
  #gather(kind, { together, ...data }, now) {
    const name = nameOf(data);
    this.#run.delete(name);
    this.#run.set(name, { kind, data });
    if (together) return;
    for (const change of this.#run.values()) this.#hear(change.kind, change.data, now);
    this.#run.clear();
  }

  /** @param {string} kind @param {any} data @param {number} now */
  #hear(kind, data, now) {
    const name = nameOf(data);
    if (kind === "truncated") {
      this.#damaged.add(name);
      this.#warn(`${describe(data)} is damaged, and waits for a repair`);
      return;
    }
    this.#damaged.delete(name);
    const told =
      kind === "message"
        ? recordOf(data, now)
        : { data: { ...data, removed: true }, ends: Infinity };
    const held = this.records.get(name);
    const hadOurs = held !== undefined && this.#atNode.get(name) === held;
    this.#atNode.set(name, told);
    if (this.#isUsable || !(hasValue(told) || hasValue(held))) {
      this.#merge(name, told, now, hadOurs, this.#hasAll);
    }
  }

  /** @param {number} now */
  #mergeAll(now) {
    for (const [name, told] of this.#atNode) {
      if (this.records.get(name) !== told) this.#merge(name, told, now, false, false);
    }
    if (!this.#hasAll || !this.#isTrusted) return;
    if (this.#isForeign) for (const name of this.#loaded) this.#discard(name);
    this.#recheckAt = now;
  }

  /**
   * Ends each value that a trusted node lacks, unless the cluster has lost it.
   * @param {number} now
   */
  #judgeLacking(now) {
    const present = new Set([...this.#atNode.keys(), ...this.#damaged]);
    const isRecent = !this.#isUnmarked && Date.now() <= this.#currentAt + AWAY_MAX;
    const dropped = [];
    this.hasDoubt = false;
    for (const [name, held] of this.records) {
      if (present.has(name) || !hasValue(held)) continue;
      const { topic, key, id } = held.data;
      // The versions of two clusters say nothing about each other.
      const version = this.#isForeign ? undefined : this.#removedTopics.get(topic);
      if (now < this.#grace.endOf(name)) {
        this.#nextEnd = Math.min(this.#nextEnd, held.ends);
      } else if (version !== undefined && (held.data.version ?? 0) <= version) {
        const data = { topic, key, id, version, removed: true, reason: "removed" };
        this.#store(name, { data, ends: Infinity });
      } else if (held.ends < Infinity) {
        this.#inferEnd(name, held, held.ends <= now);
      } else if (!this.#isForeign && (isRecent || this.lost.has(name))) {
        this.lost.suspect(name, now);
        present.add(name);
        this.hasDoubt = true;
      } else {
        this.#inferEnd(name, held, false);
        dropped.push(name);
      }
    }
    this.lost.retain((name) => present.has(name));
    this.#removedTopics.clear();
    this.#recheckAt = Infinity;
    if (dropped.length === 0) return;
    const some = dropped.slice(0, 10).join(", ");
    this.#warn(`dropping ${dropped.length} keys that the cluster lacks, such as ${some}`);
  }

  /**
   * @param {string} name @param {KeyRecord} told @param {number} now
   * @param {boolean} hadOurs Whether the node has replaced the replica's very record with `told`.
   * @param {boolean} isChange Whether it has arrived just now, and after the node's first values.
   */
  #merge(name, told, now, hadOurs, isChange) {
    if (this.#isForeign && this.#loaded.has(name)) this.#discard(name);
    const held = this.records.get(name);
    if (held && isRenewal(told, held) && (compare(told, held) ?? 0) < 0) {
      // The later renewals may never come: the stream skips them, or a power failure has undone
      // them. The newer version still refuses older changes.
      told = { ...held, ends: Math.max(held.ends, told.ends) };
      this.#atNode.set(name, told);
    }
    const order = held && compare(told, held);
    const isOlder = (order ?? 0) < 0;
    if (this.#isTrusted && !hasValue(told) && !(isOlder && hasValue(held))) this.lost.clear(name);
    if (hasValue(told)) {
      const isAlive = !isSpent(told, held, order, isChange, now);
      if (isAlive && this.#accepts(told, held, order, hadOurs, isChange)) {
        return this.#store(name, told);
      }
      // A node that lacks the removal of a topic has the value whose id the tombstone has.
      const isLacking = isOlder || (order === 0 && told.ends === Infinity);
      if (isLacking && this.#isTrusted) this.lost.suspect(name, now);
      if (!this.renewals) this.#nextEnd = Math.min(this.#nextEnd, told.ends);
    } else if (told.data.reason === "expired" && now < this.#grace.endOf(name)) {
      // The node may only have missed the renewals.
    } else if (hasValue(held) && !this.#hasAll) {
      // Removals follow the first values, which may have replaced pointers to them.
    } else if (told.data.id !== undefined && !isOlder) {
      return this.#store(name, told);
    } else if (!held || !hasValue(held)) {
      this.#atNode.delete(name);
    } else if (covers(told, held)) {
      return this.#store(name, { ...told, data: { ...told.data, id: held.data.id } });
    } else if (this.#isTrusted && isOlder && !(hadOurs && told.data.reason === "expired")) {
      // Unless the node had an earlier renewal of the value, an older removal only shows that the
      // node lacks the value.
      this.#atNode.delete(name);
      this.#recheckAt = now;
    } else if ((hadOurs && !(told.data.version < held.data.version)) || this.#isTrusted) {
      return this.#inferEnd(name, held, told.data.reason === "expired");
    }
    this.#nextEnd = Math.min(this.#nextEnd, held?.ends ?? Infinity);
  }

  /**
   * @param {KeyRecord} told @param {KeyRecord | undefined} held
   * @param {number | undefined} order @param {boolean} hadOurs @param {boolean} isChange
   */
  #accepts(told, held, order, hadOurs, isChange) {
    if (held && hasLapsed(held) && told.data.lifetime_ms && this.#isTrusted && !this.renewals) {
      // The order doesn't matter, and no later renewal would correct a refusal.
      return true;
    }
    if (!held || held.isInferred) {
      if (this.#isTrusted) return (order ?? 0) >= 0;
      // A node that is behind may still have a key that was removed long ago.
      const isRecent = told.data.time_ms >= this.#currentAt - CLOCK_TOLERANCE;
      if (!isRecent && !(isChange && this.#status.state === "isolated")) return false;
    }
    if (!held) return true;
    if (order !== undefined) return hasValue(held) ? order >= 0 : order > 0;
    return told.data.time_ms >= (held.data.time_ms ?? 0) || hadOurs || this.#isTrusted;
  }

  /** @param {number} now */
  #expire(now) {
    if (now < this.#nextEnd) return;
    this.#nextEnd = Infinity;
    for (const [name, record] of this.records) {
      const told = this.#atNode.get(name);
      if (told === record) continue;
      if (told && this.#isTrusted && this.#hasAll && !this.renewals) {
        // A value that outlasts its TTL at the node was renewed, and so is the newer one.
        if (told.ends + FAILOVER_WAIT <= now) {
          this.#store(name, told);
          continue;
        }
        this.#nextEnd = Math.min(this.#nextEnd, told.ends + FAILOVER_WAIT);
      }
      const ends = Math.max(record.ends, this.#grace.endOf(name));
      if (ends <= now) this.#inferEnd(name, record, true);
      else this.#nextEnd = Math.min(this.#nextEnd, ends);
    }
  }

  /** @param {string} name @param {KeyRecord} held @param {boolean} isExpired */
  #inferEnd(name, held, isExpired) {
    const { topic, key, id, version, time_ms } = held.data;
    const reason = isExpired ? "expired" : "removed";
    const data = { topic, key, id, version, time_ms, removed: true, reason };
    this.#store(name, { data, ends: Infinity, isInferred: true });
  }

  /** Forgets a record from another cluster, whose version means nothing here. @param {string} name */
  #discard(name) {
    const [topic, key] = JSON.parse(name);
    if (hasValue(this.records.get(name))) this.#updates.push({ topic, key, removed: true });
    for (const names of [this.records, this.#loaded, this.#tombstones]) names.delete(name);
    this.lost.clear(name);
  }

  /** @param {string} name @param {KeyRecord} record */
  #store(name, record) {
    if (!record.isInferred) {
      this.#loaded.delete(name);
      this.lost.clear(name);
    }
    const held = this.records.get(name);
    if (held?.data.lifetime_ms !== record.data.lifetime_ms) this.#grace.ends.delete(name);
    if (hasValue(record) || hasValue(held)) this.#updates.push(record.data);
    this.records.set(name, record);
    this.#tombstones.delete(name);
    if (hasValue(record)) return;
    if (!hasValue(this.#atNode.get(name))) this.#atNode.delete(name);
    this.#tombstones.add(name);
    if (this.#tombstones.size <= TOMBSTONES_MAX) return;
    const [oldest] = this.#tombstones;
    this.#tombstones.delete(oldest);
    this.records.delete(oldest);
  }
}

/**
 * Whether a value must not add its key to the replica, because its TTL is over. A node reports an
 * expiry up to a second late, and its clock may lag behind the client's. So a value that has lapsed
 * here only returns if the node has a later renewal, or gives the value clearly more time.
 * @param {KeyRecord} told @param {KeyRecord | undefined} held
 * @param {number | undefined} order @param {boolean} isChange @param {number} now
 */
function isSpent(told, held, order, isChange, now) {
  if (held ? hasValue(held) : isChange) return false;
  const isKnown = held !== undefined && hasLapsed(held) && (order ?? 0) <= 0;
  return told.ends <= now + (isKnown ? FAILOVER_WAIT : 0);
}

/** @param {{ topic: string, key: string }} data */
function describe({ topic, key }) {
  return `the key ${JSON.stringify(key)} of ${JSON.stringify(topic)}`;
}
