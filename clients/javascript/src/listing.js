// Reads the keys of a topic, page by page.

import { UnavailableError } from "./errors.js";
import { statusOf } from "./status.js";

/** @import { Nodes } from "./nodes.js" */

// The most keys that a node puts on a page.
const PAGE_MAX = 1000;
const LAST_CHARACTER = "\u{10ffff}";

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

  /**
   * A node of version 0.4 can't select by prefix, so its list begins a little earlier.
   * @param {string} prefix @param {number} limit @param {AbortSignal} [signal]
   */
  async *#pages(prefix, limit, signal) {
    const start = before(prefix);
    const query = { limit, after: start };
    const optional = prefix ? { prefix } : undefined;
    const check = (/** @type {any} */ page) => checkPage(page, prefix);
    const request = { path: `${this.#path}/keys`, query, optional, field: "keys", check, signal };
    const isWanted = (/** @type {any} */ data) => data.key.startsWith(prefix);
    const isEarly = (/** @type {any} */ data) =>
      start.endsWith(LAST_CHARACTER) && data.key.startsWith(start);
    for (;;) {
      const { body, headers } = await this.#nodes.request(request);
      /** @type {any[]} */
      const keys = body.keys;
      const { state } = statusOf(headers);
      const isCurrent = ["caught_up", "unknown"].includes(state);
      yield { entries: keys.filter(isWanted), state, isCurrent };
      if (!body.more || keys.some((it) => !isWanted(it) && !isEarly(it))) return;
      query.after = body.next;
    }
  }
}

/**
 * Leaving out a damaged key would make it look absent.
 * @param {{ keys: any[] }} page @param {string} prefix
 */
function checkPage({ keys }, prefix) {
  const entry = keys.find((it) => it.damaged && it.key.startsWith(prefix));
  if (!entry) return;
  throw new UnavailableError(`the key ${JSON.stringify(entry.key)} is damaged: ${entry.error}`);
}

/** Returns a name that sorts shortly before `prefix`. @param {string} prefix */
function before(prefix) {
  const characters = [...prefix];
  const last = characters.pop()?.codePointAt(0) ?? 0;
  if (last <= 1) return characters.join("");
  // Surrogates aren't characters.
  const previous = String.fromCodePoint(last === 0xe000 ? 0xd7ff : last - 1);
  return characters.join("") + previous + LAST_CHARACTER;
}
