// How long a view without renewals keeps held keys when it has no current node.

/** @import { KeyRecord } from "./records.js" */
/** @typedef {Iterable<[string, KeyRecord]>} Records */

// A node notices a partition within this time. Until then, it may only have missed renewals.
const SETTLING = 10_000;

/**
 * Such a view doesn't know when a TTL ends. It only knows that a current node would say so.
 *
 * So when it loses that node, each held key gets one more TTL from the node's last sign of life.
 * During that time, only a node that has been current for `SETTLING` can expire the key.
 */
export class Grace {
  /** @type {Map<string, number>} */
  ends = new Map();
  #firstSign = Infinity;
  #lastSign = -Infinity;

  /** @param {Records} loaded */
  constructor(loaded) {
    for (const [name, { ends }] of loaded) if (ends < Infinity) this.ends.set(name, ends);
  }

  /**
   * A current node has sent something. Returns whether that ends the grace of any key.
   * @param {number} now
   */
  onSign(now) {
    this.#firstSign = Math.min(this.#firstSign, now);
    this.#lastSign = now;
    const isOver = this.ends.size > 0 && now >= this.#firstSign + SETTLING;
    if (isOver) this.ends.clear();
    return isOver;
  }

  /** The node, which had these records, is gone or no longer current. @param {Records} confirmed */
  begin(confirmed) {
    this.ends = this.ifBegun(confirmed);
    this.#firstSign = Infinity;
    this.#lastSign = -Infinity;
  }

  /** Returns the `ends` that `begin` would set. @param {Records} confirmed */
  ifBegun(confirmed) {
    if (this.#lastSign === -Infinity) return this.ends;
    const ends = new Map(this.ends);
    for (const [name, { data }] of confirmed) {
      if (data.lifetime_ms) ends.set(name, this.#lastSign + data.lifetime_ms);
    }
    return ends;
  }

  /** @param {string} name */
  endOf(name) {
    return this.ends.get(name) ?? -Infinity;
  }
}
