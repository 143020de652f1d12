// Keeps a key with a TTL alive.

import { addDoubt } from "./doubt.js";
import { duration } from "./encoding.js";
import { GossiperError, UnavailableError } from "./errors.js";
import { Miss } from "./retries.js";
import { Alarm, onAbort } from "./signals.js";
import { isUntrusted } from "./tls.js";
import { reasonOf } from "./warnings.js";

/** @import * as api from "../types.js" */
/** @import { Closable, Nodes, Request } from "./nodes.js" */

// A renewal begins after a third of the TTL, and gives each node a sixth. So three nodes can fail.
const RENEW_AFTER = 1 / 3;
const ATTEMPT = 1 / 6;
// The least time for an attempt, and the longest wait for a second node.
const ATTEMPT_MIN = 250;
const REACH_MAX = 1000;
// A shorter TTL was probably meant as seconds, which the Python client takes.
const TTL_SUSPECT = 500;
const NOT_REACHED = 202;
// A hung node must not delay a shutdown, so an unfinished opening gets only this time for its
// removal when the client closes. The requests are then aborted, and the key expires.
const UNDO_PATIENCE = 1000;

/**
 * Each client's holds whose last renewal found no node. An outage lasts while there are any.
 * @type {WeakMap<Nodes, Set<Hold>>}
 */
const failingHolds = new WeakMap();

/**
 * Each client's closings of holds that are under way, by path.
 * @type {WeakMap<Nodes, Map<string, Promise<void>>>}
 */
const removalsOfHolds = new WeakMap();

/**
 * Renews a key until it is closed, and then removes it. It is no lock.
 *
 * A renewal that stays on one node is repeated at the next, because that node may be cut off.
 * Renewals have no idempotency keys: repeating one does no harm, and nodes would store each key.
 * @implements {api.Hold}
 */
export class Hold {
  #nodes;
  #active;
  #ttl;
  #failing;
  #removals;
  /** @type {Request} */
  #renewal;
  /** @type {Request} */
  #removal;
  #renewedAt = -Infinity;
  /** An attempt has failed, but a node may have applied it. */
  #isInDoubt = false;
  #stop = new AbortController();
  /** Unlike `#stop`, this aborts the requests that are under way. */
  #giveUp = new AbortController();
  #alarm = new Alarm();
  #stopListening = () => {};
  /** The first write, or later the renewals. @type {Promise<void> | undefined} */
  #keeping;
  /** @type {Promise<void> | undefined} */
  #closing;

  /**
   * @param {Nodes} nodes @param {Set<Closable>} active
   * @param {{ path: string, key: string, body: Uint8Array<ArrayBuffer>, ttl: number }} value
   */
  constructor(nodes, active, { path, key, body, ttl }) {
    const lifetime = duration("ttl", ttl, 1);
    const timeout = Math.min(nodes.timeout, Math.ceil(Math.max(ATTEMPT * ttl, ATTEMPT_MIN)));
    const wait = duration("ttl", Math.min(timeout / 2, REACH_MAX));
    const query = { lifetime, ...(nodes.count > 1 && { reach: 2, timeout: wait }) };
    if (ttl < TTL_SUSPECT) {
      nodes.warn(`hold() takes its ttl in milliseconds: for ${ttl} seconds, pass ${ttl * 1000}`);
    }
    this.key = key;
    this.#nodes = nodes;
    this.#active = active;
    this.#ttl = ttl;
    this.#failing = failingHolds.get(nodes) ?? new Set();
    failingHolds.set(nodes, this.#failing);
    this.#removals = removalsOfHolds.get(nodes) ?? new Map();
    removalsOfHolds.set(nodes, this.#removals);
    this.#renewal = { method: "PUT", path, query, body, timeout };
    // With the TTL, nodes forget the removal as soon as they would forget an expiry.
    this.#removal = { method: "DELETE", path, query, timeout: Math.max(timeout, REACH_MAX) };
  }

  get isHeld() {
    return performance.now() < this.#renewedAt + this.#ttl && !this.#isStopped;
  }

  get #isStopped() {
    return this.#stop.signal.aborted;
  }

  /** Whether a node has ever confirmed a write of this hold. */
  get #wasStored() {
    return this.#renewedAt > -Infinity;
  }

  /**
   * The signal doesn't abort the first write, which could then overtake the removal.
   * @param {AbortSignal} [signal]
   */
  async open(signal) {
    this.#nodes.check(signal);
    const setting = this.#set();
    this.#keeping = setting.catch(() => {});
    this.#active.add(this);
    const aborted = new Promise((resolve) => {
      this.#stopListening = onAbort(signal, () => resolve(undefined));
    });
    await Promise.race([this.#keeping, aborted]);
    this.#stopListening();
    if (signal?.aborted) {
      this.#beginClosing();
      throw signal.reason;
    }
    try {
      await setting;
      if (this.#isStopped) throw new GossiperError("the client is closed");
    } catch (error) {
      if (!this.#isStopped) this.#active.delete(this);
      if (this.#isInDoubt) addDoubt(error);
      throw error;
    }
    this.#stopListening = onAbort(signal, () => this.close());
    this.#keeping = this.#keep();
    if (signal?.aborted) this.close();
    return this;
  }

  async close() {
    const timer = setTimeout(() => {
      if (!this.#wasStored) this.#giveUp.abort(new GossiperError("the client is closed"));
    }, UNDO_PATIENCE);
    await this.#beginClosing().finally(() => clearTimeout(timer));
  }

  #beginClosing() {
    if (!this.#closing) this.#removals.set(this.#renewal.path, (this.#closing = this.#close()));
    return this.#closing;
  }

  /** Retries the first write for `retryFor`, or until the hold closes. */
  async #set() {
    // An earlier hold's removal of the same key must not overtake this hold's write.
    await this.#removals.get(this.#renewal.path);
    const end = performance.now() + this.#nodes.retryFor;
    for (let failures = 1; !this.#isStopped; failures++) {
      try {
        this.#renewedAt = await this.#write(this.#renewal);
        return;
      } catch (error) {
        const isFinal = !(error instanceof UnavailableError) || isUntrusted(error);
        if (isFinal || performance.now() >= end) throw error;
        // If the client has closed, the next attempt says so.
        await this.#nodes.pause(failures, this.#stop.signal).catch(() => {});
      }
    }
  }

  async #keep() {
    const period = RENEW_AFTER * this.#ttl;
    for (let failures = 0; ;) {
      const due = this.#renewedAt + period - performance.now();
      await this.#alarm.wait(Math.max(due, Math.min(period / 4, REACH_MAX)));
      if (this.#isStopped || this.#nodes.isClosed) return;
      try {
        this.#renewedAt = await this.#write(this.#renewal);
        failures = 0;
        this.#failing.delete(this);
      } catch (error) {
        const isOutage = error instanceof UnavailableError;
        const isNews = isOutage ? this.#failing.size === 0 : failures++ === 0;
        if (isOutage) this.#failing.add(this);
        else this.#failing.delete(this);
        if (isNews) this.#warn("can't renew", `${reasonOf(error)}; retrying`);
      }
    }
  }

  /**
   * Tries each node at most once. Returns the time at which the last successful attempt began.
   * @param {Request} request
   */
  async #write(request) {
    const { signal } = this.#giveUp;
    let storedAt;
    let failure;
    for (const url of this.#nodes.urls) {
      const began = performance.now();
      try {
        const { status } = await this.#send(url, { ...request, field: "id", signal });
        if (status !== NOT_REACHED) return began;
        storedAt = began;
        this.#nodes.avoid(url);
      } catch (error) {
        if (!(error instanceof GossiperError)) throw error;
        failure = error;
      }
      if (this.#isStopped && request === this.#renewal) break;
    }
    if (storedAt === undefined) throw failure;
    return storedAt;
  }

  /** @param {string} url @param {Request} request */
  async #send(url, request) {
    const outcome = await this.#nodes.trySend(url, request).catch((error) => {
      this.#isInDoubt ||= this.#giveUp.signal.aborted;
      throw error;
    });
    if (!(outcome instanceof Miss)) return outcome;
    this.#isInDoubt ||= outcome.mayHaveApplied;
    throw outcome.error;
  }

  async #close() {
    this.#stop.abort();
    this.#stopListening();
    this.#alarm.ring();
    // A write that is under way must not overtake the removal.
    await this.#keeping;
    this.#failing.delete(this);
    // If this hold has stored nothing, a value of the key is another program's.
    if (this.#wasStored || this.#isInDoubt) {
      await this.#write(this.#removal).catch((error) => {
        this.#warn("can't remove", `${reasonOf(error)}; it will expire`);
      });
    }
    const { path } = this.#renewal;
    if (this.#removals.get(path) === this.#closing) this.#removals.delete(path);
    this.#active.delete(this);
  }

  /** @param {string} problem @param {string} reason */
  #warn(problem, reason) {
    this.#nodes.report(`${problem} the key ${JSON.stringify(this.key)}: ${reason}`);
  }
}
