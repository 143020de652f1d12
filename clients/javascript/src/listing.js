// Reads the keys of a topic, page by page.

import { UnavailableError } from "./errors.js";

/** @import { Nodes } from "./nodes.js" */

// The most keys that a node puts on a page.
const PAGE_MAX = 1000;
const LAST_CHARACTER = "\u{10ffff}";

/** Each method returns the keys that begin with `prefix`, sorted, as a node writes them. */
export class Listing {
  #nodes;
  #path;

  /** @param {Nodes} nodes @param {string} path */
  constructor(nodes, path) {
    this.#nodes = nodes;
    this.#path = path;
  }

  /** @param {string} prefix @param {AbortSignal} [signal] */
  async all(prefix, signal) {
    const entries = [];
    for await (const data of this.each(prefix, PAGE_MAX, signal)) entries.push(data);
    return entries;
  }

  /**
   * A node of version 0.4 can't select by prefix, so its list begins a little earlier.
   * @param {string} prefix @param {number} limit @param {AbortSignal} [signal]
   */
  async *each(prefix, limit, signal) {
    const start = before(prefix);
    const query = { limit, after: start };
    const optional = prefix ? { prefix } : undefined;
    const check = (/** @type {any} */ page) => checkPage(page, prefix);
    const request = { path: `${this.#path}/keys`, query, optional, field: "keys", check, signal };
    for (;;) {
      const { body } = await this.#nodes.request(request);
      for (const data of body.keys) {
        if (data.key.startsWith(prefix)) yield data;
        else if (!start.endsWith(LAST_CHARACTER) || !data.key.startsWith(start)) return;
      }
      if (!body.more) return;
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
