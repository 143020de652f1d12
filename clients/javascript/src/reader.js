// Confirms the messages that a reader has handled.

import { segment } from "./encoding.js";
import { RefusedError, mayPass } from "./errors.js";
import { EVENTS } from "./nodes.js";

/** @import { MessageCursor } from "./cursors.js" */
/** @import { Nodes } from "./nodes.js" */
/** @typedef {{ retryFor?: number, signal?: AbortSignal }} Limits */

// The time between confirmations while messages are waiting. It is a guess.
const INTERVAL = 1000;
// Retries hold up delivery, so this is only enough for a load balancer to try a few nodes.
const RETRY_FOR = 1000;

export class Reader {
  #nodes;
  #name;
  #path;
  #cursor;
  #handled;
  #confirmed = 0;
  #lastAttempt = performance.now();

  /** @param {Nodes} nodes @param {string} name @param {MessageCursor} cursor */
  constructor(nodes, name, cursor) {
    this.#nodes = nodes;
    this.#name = name;
    this.#path = `/v1/readers/${segment(name)}`;
    this.#cursor = cursor;
    this.#handled = cursor.progress;
  }

  get isDue() {
    return performance.now() - this.#lastAttempt >= INTERVAL;
  }

  markHandled() {
    this.#handled = this.#cursor.progress;
  }

  /** After a failure that may pass, the confirmation stays pending. @param {AbortSignal} [signal] */
  async tryConfirm(signal) {
    try {
      await this.confirm({ retryFor: RETRY_FOR, signal });
    } catch (error) {
      if (!mayPass(error)) throw error;
      this.#nodes.warn(`can't confirm for the reader ${this.#name}: ${error.message}`);
    }
    this.#lastAttempt = performance.now();
  }

  /** @param {Limits} limits */
  async confirm(limits) {
    const { count, exact, portable } = this.#handled;
    if (count <= this.#confirmed) return;
    try {
      await this.#store(exact, limits);
      this.#confirmed = Math.max(this.#confirmed, count);
    } catch (error) {
      if (!(error instanceof RefusedError) || error.status !== 400 || exact === portable)
        throw error;
      // The short id is from another node. The rest stays pending until the next long one.
      await this.#store(portable, limits);
    }
  }

  /** @param {string} position @param {Limits} limits */
  async #store(position, limits) {
    const body = JSON.stringify({ position });
    const store = { method: "POST", path: this.#path, body, expects: "", ...limits };
    try {
      await this.#nodes.request(store);
    } catch (error) {
      if (!(error instanceof RefusedError) || error.status !== 404) throw error;
      // This node hasn't heard of the reader. Subscribing creates it.
      const query = { topic: this.#cursor.patterns, reader: this.#name };
      const create = { path: "/v1/events", query, expects: EVENTS, ...limits };
      (await this.#nodes.request(create)).body.cancel().catch(() => {});
      await this.#nodes.request(store);
    }
  }
}
