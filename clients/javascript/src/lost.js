// Finds the keys whose newest change a replica has, but the cluster lacks.

// A change that a caught-up node still lacks after this time is lost. Replication is far faster.
const LOST_AFTER = 3000;
// A message names at most this many keys.
const SHOWN_MAX = 10;

/** A name is in at most one of `#suspects` and `#lost`. Both outlast a connection. */
export class LostKeys {
  /** When each change will count as lost. @type {Map<string, number>} */
  #suspects = new Map();
  /** @type {Set<string>} */
  #lost = new Set();

  get size() {
    return this.#lost.size;
  }

  /** Whether no key is lost, or a suspect. */
  get isEmpty() {
    return this.#lost.size === 0 && this.#suspects.size === 0;
  }

  get hasSuspects() {
    return this.#suspects.size > 0;
  }

  /** The topic and the key of each lost change, sorted. @returns {[string, string][]} */
  get names() {
    return [...this.#lost].sort().map((name) => JSON.parse(name));
  }

  /** Whether the key is lost, or a suspect. @param {string} name */
  has(name) {
    return this.#lost.has(name) || this.#suspects.has(name);
  }

  /**
   * A trusted node lacks the replica's change of this key.
   * @param {string} name @param {number} now
   */
  suspect(name, now) {
    if (this.has(name)) return;
    this.#suspects.set(name, now + LOST_AFTER);
  }

  /** The replica and its node agree about this key. @param {string} name */
  clear(name) {
    this.#suspects.delete(name);
    this.#lost.delete(name);
  }

  /** @param {(name: string) => boolean} keeps */
  retain(keeps) {
    for (const name of [...this.#suspects.keys(), ...this.#lost]) {
      if (!keeps(name)) this.clear(name);
    }
  }

  /**
   * Call this only while the replica has all values of a trusted node. Returns whether more changes
   * are lost now.
   * @param {number} now
   */
  declareDue(now) {
    const before = this.#lost.size;
    for (const [name, at] of this.#suspects) {
      // The suspects are in the order of their times.
      if (at > now) break;
      this.#suspects.delete(name);
      this.#lost.add(name);
    }
    return this.#lost.size > before;
  }

  describe() {
    const shown = this.names
      .slice(0, SHOWN_MAX)
      .map(([topic, key]) => `${JSON.stringify(key)} of ${JSON.stringify(topic)}`);
    if (this.size > SHOWN_MAX) shown.push(`and ${this.size - SHOWN_MAX} more`);
    return (
      "the cluster lacks changes that this client keeps, for " +
      `${shown.join(", ")}. ` +
      "`gossiperd set` or `gossiperd remove` settles each key. To keep those changes, " +
      "first copy the view's values or its cache file, " +
      'and make the changes again, as "Restore the whole cluster" in the manual describes. ' +
      "Without that step, `gossiperd republish` discards each change " +
      "for which the cluster has an older value"
    );
  }
}
