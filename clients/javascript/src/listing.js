// Reads the keys of a topic, page by page.

import { UnavailableError } from "./errors.js";
import { statusOf } from "./status.js";

/** @import { Nodes } from "./nodes.js" */

// The most keys that a node puts on a page.
const PAGE_MAX = 1000;

/** Returns the keys that begin with a prefix, sorted, as a node writes them. */
export class Listing {
  #nodes;
  #path;

  /** @param {Nodes} nodes @param {string} path */
  constructor(nodes, path) {
    this.#nodes = nodes;
    this.#path = path;
  }

  /** @param {string} prefix @param {AbortSignal} [signal] */
  async first(prefix, signal) {
    for await (const { entries } of this.#pages(prefix, 1, signal)) {
      if (entries.length > 0) return entries[0];
    }
    return undefined;
  }

  /**
   * Returns all entries, and how current the node was. A page that isn't current decides that.
   * @param {string} prefix @param {AbortSignal} [signal]
   */
  async read(prefix, signal) {
    const pages = [];
    for await (const page of this.#pages(prefix, PAGE_MAX, signal)) pages.push(page);
    const decisive = pages.find((page) => !page.isCurrent) ?? pages[0];
    return { ...decisive, entries: pages.flatMap((page) => page.entries) };
  }

  /**
   * Waits up to `retryFor` until a node that has caught up lists the keys.
   * @param {string} prefix @param {AbortSignal} [signal]
   */
  async whenCurrent(prefix, signal) {
    const end = performance.now() + this.#nodes.retryFor;
    for (let failures = 1; ; failures++) {
      // One key is enough to learn the node's state.
      const { value: probe } = await this.#pages(prefix, 1, signal).next();
      const listed = probe && !probe.isCurrent ? probe : await this.read(prefix, signal);
      if (listed.isCurrent) return listed.entries;
      if (performance.now() >= end) {
        throw new UnavailableError(`the node isn't current (${listed.state})`);
      }
      await this.#nodes.pause(failures, signal);
    }
  }

  /**
   * Only a node that has caught up can say that there are no keys. Another node
   * may have missed the topic, and its empty export could replace a good backup.
   * @param {string} prefix @param {AbortSignal} [signal]
   */
  async forExport(prefix, signal) {
    const end = performance.now() + this.#nodes.retryFor;
    for (let failures = 1; ; failures++) {
      const { entries, state, isCurrent } = await this.read(prefix, signal);
      if (entries.length > 0 || isCurrent) return entries;
      if (performance.now() >= end) {
        throw new UnavailableError(
          "nothing was exported, because the node has no such keys, but it isn't current " +
            `(${state}): export at another node`,
        );
      }
      await this.#nodes.pause(failures, signal);
    }
  }

  /** @param {string} prefix @param {number} limit @param {AbortSignal} [signal] */
  async *#pages(prefix, limit, signal) {
    /** @type {import("./encoding.js").Query} */
    const query = { limit, prefix: prefix || undefined };
    const request = { path: `${this.#path}/keys`, query, field: "keys", check: checkPage, signal };
    for (;;) {
      const { body, headers } = await this.#nodes.request(request);
      /** @type {any[]} */
      const keys = body.keys;
      const { state } = statusOf(headers);
      yield { entries: keys, state, isCurrent: state === "caught_up" };
      if (!body.more) return;
      query.after = body.next;
    }
  }
}

/**
 * Leaving out a damaged key would make it look absent.
 * @param {{ keys: any[] }} page
 */
function checkPage({ keys }) {
  const entry = keys.find((it) => it.damaged);
  if (!entry) return;
  throw new UnavailableError(`the key ${JSON.stringify(entry.key)} is damaged: ${entry.error}`);
}
