// A topic's keys as a map in memory that stays current. types.d.ts documents it.

import { changeOf, entryOf } from "./encoding.js";
import { GossiperError, UnavailableError } from "./errors.js";
import { isRenewal, isSameValue, nameOf } from "./records.js";
import { Replica } from "./replica.js";
import { onAbort } from "./signals.js";
import { traceOf } from "./warnings.js";
import { SILENCE, Watch } from "./watch.js";

/** @import * as api from "../types.js" */
/** @import { Cache } from "./cache.js" */
/** @import { Closable, Nodes } from "./nodes.js" */
/** @import { KeyRecord } from "./records.js" */

// The least time between two writes of the cache file.
const SAVE_PAUSE = 250;
// While keys are only renewed, the file is written after this part of the shortest TTL.
const REFRESH_SHARE = 0.1;
// A renewal is written at least this long before its key would expire in the file. That is twice the
// file's usual lag.
const EXPIRY_MARGIN = 1000;
// If callbacks fall this far behind, they get only the last change of each key.
const BACKLOG_MAX = 10_000;
// After an unexpected exception, the view waits this long before it tries again.
const FAILURE_PAUSE = 1000;

/** Calls the callbacks one at a time, and waits for those that return a promise. */
class Callbacks {
  /** @type {Set<(change: api.Change) => unknown>} */
  all = new Set();
  #warn;
  /** @type {any[]} */
  #backlog = [];
  #limit = BACKLOG_MAX;
  #isCalling = false;

  /** @param {(warning: string) => void} warn */
  constructor(warn) {
    this.#warn = warn;
  }

  /** @param {any[]} changes */
  notify(changes) {
    if (this.all.size === 0) return;
    for (const data of changes) this.#backlog.push(data);
    if (this.#backlog.length > this.#limit) {
      const last = new Map(this.#backlog.map((data) => [data.key, data]));
      this.#backlog = this.#backlog.filter((data) => last.get(data.key) === data);
      this.#limit = Math.max(BACKLOG_MAX, 2 * this.#backlog.length);
    }
    if (!this.#isCalling) this.#call();
  }

  async #call() {
    this.#isCalling = true;
    while (this.#backlog.length > 0) {
      for (const data of this.#backlog.splice(0)) {
        for (const callback of [...this.all]) {
          try {
            await callback(changeOf(data));
          } catch (error) {
            const key = JSON.stringify(data.key);
            this.#warn(`a view's callback has failed for the key ${key}: ${traceOf(error)}`);
          }
        }
      }
    }
    this.#isCalling = false;
  }
}

/**
 * A connection's first values come in any order, so they wait in `#pending` and appear together.
 * @implements {api.View}
 */
export class View {
  #nodes;
  #active;
  #cache;
  #replica;
  #watch;
  #callbacks;
  /** @type {Map<string, any>} */
  #entries = new Map();
  /** @type {Map<string, any>} */
  #pending = new Map();
  #isSaved = true;
  #nextSave = 0;
  /** The records of the last write. @type {Map<string, KeyRecord>} */
  #savedRecords = new Map();
  /** When `REFRESH_SHARE` of the shortest TTL has passed since the last write. */
  #refreshPeriodEnd = Infinity;
  /** When to write the renewals that the file lacks. It is infinite if there are none. */
  #nextRefresh = Infinity;
  /** @type {Promise<void> | undefined} */
  #saving;
  /** @type {Promise<void> | undefined} */
  #closing;
  #stopListening = () => {};

  /**
   * @param {Nodes} nodes @param {Set<Closable>} active @param {string} pattern
   * @param {{ prefix: string, cache?: Cache, renewals: boolean, signal?: AbortSignal }} options
   */
  static async open(nodes, active, pattern, { prefix, cache, renewals, signal }) {
    const memory = await cache?.load();
    nodes.check(signal);
    const replica = new Replica([pattern], prefix, nodes.report, memory, renewals);
    const view = new View(nodes, active, replica, cache);
    view.#stopListening = onAbort(signal, () => view.close());
    try {
      await view.#start(memory !== undefined);
    } catch (error) {
      const wasClosed = view.#closing !== undefined;
      await view.close();
      signal?.throwIfAborted();
      throw wasClosed ? new GossiperError("the client is closed") : error;
    }
    view.#follow();
    return view;
  }

  /**
   * @param {Nodes} nodes @param {Set<Closable>} active
   * @param {Replica} replica @param {Cache} [cache]
   */
  constructor(nodes, active, replica, cache) {
    this.#nodes = nodes;
    this.#active = active.add(this);
    this.#cache = cache;
    this.#replica = replica;
    this.#watch = new Watch(nodes, replica);
    this.#callbacks = new Callbacks(nodes.report);
    this.#stage([...replica.records.values()].map(({ data }) => data));
  }

  /** It ends by itself, so it is also right after the process has stalled. */
  get isCurrent() {
    const isFresh = performance.now() < this.#watch.freshUntil;
    return isFresh && this.#replica.isCurrent && !this.#closing;
  }

  get problem() {
    if (this.#closing) return "the view is closed";
    if (this.isCurrent) return undefined;
    const { error } = this.#watch.outage;
    return error && !this.#replica.isShowable ? error.message : this.#replica.problem;
  }

  get lostKeys() {
    return this.#replica.lost.names.map(([, key]) => key);
  }

  get size() {
    return this.#entries.size;
  }

  /** @param {string} key */
  get(key) {
    const data = this.#entries.get(key);
    return data && textOf(data);
  }

  /** @param {string} key */
  has(key) {
    return this.#entries.has(key);
  }

  /** @param {string} key */
  entry(key) {
    const data = this.#entries.get(key);
    return data && entryOf(data.topic, data);
  }

  keys() {
    return this.#entries.keys();
  }

  *values() {
    for (const data of this.#entries.values()) yield textOf(data);
  }

  /** @returns {IterableIterator<[string, string]>} */
  *entries() {
    for (const [key, data] of this.#entries) yield [key, textOf(data)];
  }

  [Symbol.iterator]() {
    return this.entries();
  }

  toJSON() {
    return Object.fromEntries(this);
  }

  /** @type {api.View["onChange"]} */
  onChange(callback) {
    if (typeof callback !== "function") throw new TypeError("onChange() takes a function");
    this.#callbacks.all.add(callback);
    return () => void this.#callbacks.all.delete(callback);
  }

  close() {
    return (this.#closing ??= this.#close());
  }

  async #close() {
    this.#stopListening();
    this.#watch.close();
    this.#callbacks.all.clear();
    await this.#saving;
    this.#isSaved &&= this.#nextRefresh === Infinity;
    if (this.#mustSave) await this.#save();
    this.#active.delete(this);
  }

  /**
   * Returns when the entries are complete, from a node or else from the cache file.
   * @param {boolean} hasCache
   */
  async #start(hasCache) {
    const [nodes, { outage }, began] = [this.#nodes, this.#watch, performance.now()];
    outage.outlastsDistrust = hasCache;
    for (let progressAt = began; ;) {
      const events = await this.#step();
      if (this.#replica.isComplete) break;
      const now = performance.now();
      if (events.some(({ kind }) => kind === "message")) progressAt = now;
      if (hasCache && (outage.isTotal || now >= progressAt + SILENCE)) {
        const reason = outage.error?.message ?? "no node has sent the values yet";
        nodes.report(`${reason}; starting from the cache file`);
        this.#stage(this.#replica.expire(now));
        return this.#publish([...this.#pending.values()]);
      }
      const isStuck = outage.isTotal || now >= progressAt + nodes.timeout * nodes.count;
      if (isStuck && now >= began + nodes.retryFor) {
        const reason = "no node has sent all values in time: a new node first waits for its peers";
        throw outage.error ?? new UnavailableError(reason);
      }
    }
    this.#isSaved = false;
    if (this.#mustSave) await this.#save();
  }

  async #follow() {
    this.#watch.outlastsRefusals = this.#watch.outage.hasBegun = true;
    while (!this.#closing) {
      try {
        await this.#step();
        const isDue = !this.#saving && !this.#closing && performance.now() >= this.#nextSave;
        if (isDue && this.#mustSave) this.#save();
      } catch (error) {
        if (this.#closing) return;
        this.#nodes.report(`a view has failed: ${traceOf(error)}; reconnecting`);
        this.#reset();
        await this.#nodes.sleep(FAILURE_PAUSE).catch(() => this.close());
      }
    }
  }

  #reset() {
    try {
      this.#watch.disconnect();
      this.#replica.handle({ id: "", kind: "lost", data: undefined }, performance.now());
    } catch (error) {
      this.#nodes.report(`a view has failed again while it disconnected: ${traceOf(error)}`);
    }
  }

  async #step() {
    const events = await this.#watch.read();
    const [now, { cluster, isLive: wasLive }] = [performance.now(), this.#replica];
    for (const event of events) {
      const updates = this.#replica.handle(event, now);
      this.#stage(updates);
      if (this.#replica.isShowable) this.#publish([...this.#pending.values()]);
      else this.#publish(updates.filter(({ reason }) => reason === "expired"));
    }
    this.#isSaved &&= cluster === this.#replica.cluster;
    const { isLive, renewals } = this.#replica;
    if (this.#nextRefresh < Infinity && isLive !== wasLive) this.#isSaved = false;
    // Without renewals, only a live node extends the TTLs.
    if (now >= this.#nextRefresh && (renewals || isLive)) this.#isSaved = false;
    return events;
  }

  /** @param {any[]} updates */
  #stage(updates) {
    for (const data of updates) this.#pending.set(data.key, data);
  }

  /** @param {any[]} updates */
  #publish(updates) {
    const changes = updates.filter((data) => !isSameValue(this.#entries.get(data.key), data));
    for (const data of updates) {
      this.#pending.delete(data.key);
      if (data.removed) this.#entries.delete(data.key);
      else this.#entries.set(data.key, data);
    }
    this.#scheduleSave(updates);
    if (changes.length > 0) this.#callbacks.notify(changes);
  }

  /**
   * A renewal waits for the next refresh, and any other update is written at once.
   * @param {any[]} updates
   */
  #scheduleSave(updates) {
    for (const data of updates) {
      const saved = this.#savedRecords.get(nameOf(data));
      if (!saved || !isRenewal(saved, { data, ends: Infinity })) {
        this.#isSaved = false;
        return;
      }
      const due = Math.min(this.#refreshPeriodEnd, saved.ends - EXPIRY_MARGIN);
      this.#nextRefresh = Math.min(this.#nextRefresh, due);
    }
  }

  /** Only values that were complete at a node go into the file. */
  get #mustSave() {
    const isWhole = this.#replica.isComplete && this.#pending.size === 0;
    return this.#cache !== undefined && isWhole && !this.#isSaved;
  }

  #save() {
    const [began, { memory, renewals }] = [performance.now(), this.#replica];
    this.#isSaved = true;
    this.#savedRecords = memory.records;
    let ttl = Infinity;
    for (const data of this.#entries.values()) ttl = Math.min(ttl, data.lifetime_ms ?? Infinity);
    this.#refreshPeriodEnd = began + Math.max(1000, REFRESH_SHARE * ttl);
    // A view without renewals must assume that its keys are renewed all the time.
    this.#nextRefresh = renewals ? Infinity : this.#refreshPeriodEnd;
    return (this.#saving = this.#cache?.save(memory).then((isSaved) => {
      this.#isSaved &&= isSaved;
      // A large view spends at most a tenth of a core on the file. Waiting for the disk or for other
      // views doesn't count, or a stall of one second would delay the next write by nine more.
      const rest = 9 * (this.#cache?.cost ?? 0);
      this.#nextSave = performance.now() + Math.max(isSaved ? SAVE_PAUSE : SILENCE, rest);
      this.#saving = undefined;
    }));
  }
}

/** @param {any} data @returns {string} */
function textOf(data) {
  return data.payload ?? entryOf(data.topic, data).value;
}
