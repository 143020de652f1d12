// `latest()`: the values of a replica, as a series of changes.

import { changeOf } from "./encoding.js";
import { GossiperError } from "./errors.js";
import { isSameValue, nameOf } from "./records.js";
import { Replica } from "./replica.js";
import { onAbort } from "./signals.js";
import { Watch } from "./watch.js";

/** @import * as api from "../types.js" */
/** @import { Closable, Nodes } from "./nodes.js" */

/** @implements {api.Latest} */
export class Latest {
  #active;
  #signal;
  #replica;
  #watch;
  /** @type {Map<string, any>} */
  #values = new Map();
  /** The changes from `#taken` on are still to be delivered. @type {any[]} */
  #changes = [];
  #taken = 0;
  #isClosed = false;
  #stopListening = () => {};
  /** @type {Promise<void> | undefined} */
  #reading;

  /**
   * @param {Nodes} nodes @param {Set<Closable>} active @param {string[]} patterns
   * @param {string} prefix @param {AbortSignal} [signal]
   */
  constructor(nodes, active, patterns, prefix, signal) {
    this.#active = active;
    this.#signal = signal;
    this.#replica = new Replica(patterns, prefix, nodes.report);
    this.#watch = new Watch(nodes, this.#replica);
  }

  get isCurrent() {
    const isFresh = performance.now() < this.#watch.freshUntil;
    return isFresh && this.#replica.isCurrent && !this.#hasChanges && !this.#isClosed;
  }

  [Symbol.asyncIterator]() {
    return this;
  }

  /** @returns {Promise<IteratorResult<api.Change, void>>} */
  async next() {
    while (this.#isOpen()) {
      if (this.#hasChanges) return { done: false, value: changeOf(this.#changes[this.#taken++]) };
      await this.#advance();
    }
    return { done: true, value: undefined };
  }

  /** @returns {Promise<IteratorResult<api.Change, void>>} */
  async return() {
    await this.close();
    return { done: true, value: undefined };
  }

  async ready() {
    while (this.#isOpen() && !this.#watch.outage.hasBegun) await this.#advance();
    return this;
  }

  async initial() {
    while (!this.#replica.isComplete) {
      if (!this.#isOpen()) throw new GossiperError("the subscription has ended");
      await this.#advance();
    }
    return this.#changes.splice(this.#taken).map((data) => changeOf(data));
  }

  async confirm() {
    throw new GossiperError("only a subscription with a reader can confirm");
  }

  async close() {
    this.#isClosed = true;
    this.#stopListening();
    this.#watch.close();
    this.#active.delete(this);
  }

  get #hasChanges() {
    return this.#taken < this.#changes.length;
  }

  #isOpen() {
    this.#signal?.throwIfAborted();
    return !this.#isClosed;
  }

  /** Concurrent calls share one read. */
  #advance() {
    return (this.#reading ??= this.#read().finally(() => (this.#reading = undefined)));
  }

  async #read() {
    if (!this.#active.has(this)) {
      this.#active.add(this);
      this.#stopListening = onAbort(this.#signal, () => this.close());
    }
    try {
      const events = await this.#watch.read();
      this.#changes.splice(0, this.#taken);
      this.#taken = 0;
      for (const event of events) {
        for (const data of this.#replica.handle(event, performance.now())) this.#apply(data);
      }
    } catch (error) {
      if (this.#isClosed) return;
      await this.close();
      throw error;
    }
  }

  /** Delivers only the updates that change a value. @param {any} data */
  #apply(data) {
    const name = nameOf(data);
    if (!isSameValue(this.#values.get(name), data)) this.#changes.push(data);
    if (data.removed) this.#values.delete(name);
    else this.#values.set(name, data);
  }
}
