// Sends the page's writes. A retry makes no second write, and a change of a key replaces only what the operator has seen.

/* global api, noteSaved, readKey */

/**
 * A change of a key as the API lists it, or the part of a change that a write needs.
 * @typedef {{id?: string, payload?: string, payload_base64?: string, lifetime_ms?: number}} Value
 */

/**
 * `request` is the idempotency key, and `isLost` says that the page has given up on an answer.
 * @typedef {{method: string, path: string[], value?: Value, request: string, isLost?: boolean}} Write
 */

const VALUE_FIELDS = ["payload", "payload_base64", "lifetime_ms"];
/** A node that answers with this status has stored nothing, unlike with the other statuses from 500 on. */
const NO_SPACE = 507;

/**
 * A renewal has a new id, but nothing is lost if it is overwritten in place of the value that it renews.
 * @param {Value | undefined} a
 * @param {Value | undefined} b
 */
export const isSameValue = (a, b) => VALUE_FIELDS.every((field) => a?.[field] === b?.[field]);

/**
 * @param {Write} write
 * @param {Record<string, string>} condition
 * @returns {Promise<string>} The write's id.
 */
async function transmit({ method, path, value: { payload, payload_base64, lifetime_ms } = {}, request }, condition) {
  const body = payload_base64 === undefined ? payload : Uint8Array.fromBase64(payload_base64);
  // With `conditional`, the node refuses a write whose condition a proxy has removed. An older node refuses the parameter.
  const query = { lifetime: lifetime_ms && `${lifetime_ms}ms`, conditional: Object.keys(condition).length > 0 };
  return (await api(method, path, query, body, { ...condition, "Idempotency-Key": request })).id;
}

/**
 * The writes of one form or button.
 *
 * A write without an answer may still take effect, so the writer keeps its idempotency key. If the operator repeats
 * that write, the node stores it only once. The page never repeats it by itself: a forgotten tab would write hours later.
 */
export class Writer {
  /** The writes that have no answer, by their content while they can be repeated. @type {Map<string, Write>} */
  #unanswered = new Map();

  /**
   * Whether a published message comes from a write whose answer this writer hasn't got.
   * @param {{request?: string}} message
   */
  recognizes(message) {
    return [...this.#unanswered.values()].some((it) => it.request === message.request);
  }

  /** Treats the next write as a new one, even if it repeats an earlier write. */
  reset() {
    this.#unanswered.clear();
  }

  /**
   * Returns the write's id. An error has `isUnanswered` if the write may have taken effect.
   * @param {string} method
   * @param {string[]} path
   * @param {Value} [value]
   * @param {Record<string, string>} [condition]
   * @returns {Promise<string>}
   */
  async send(method, path, value, condition = {}) {
    const content = JSON.stringify([method, path, condition, VALUE_FIELDS.map((field) => value?.[field])]);
    // Only a key's latest write can be repeated. An earlier one would get its old answer, and store nothing.
    for (const [name, earlier] of [...this.#unanswered]) {
      if (method === "POST" || name === content || JSON.stringify(earlier.path) !== JSON.stringify(path)) continue;
      this.#unanswered.delete(name);
      this.#unanswered.set(earlier.request, earlier);
    }
    const write = this.#unanswered.get(content) ?? { method, path, value, request: crypto.getRandomValues(new Uint8Array(16)).toHex() };
    this.#unanswered.set(content, write);
    try {
      const id = await transmit(write, condition);
      this.reset();
      return id;
    } catch (error) {
      if (error.status !== 0 && !(error.status >= 500 && error.status !== NO_SPACE)) throw error;
      write.isLost = true;
      const cause = error.status ? error.message.replace(/\.$/, "") : "the node didn't answer";
      const unsure = new Error(`${cause}. The write may have taken effect. You can repeat it, and it is stored only once`, { cause: error });
      throw Object.assign(unsure, { isUnanswered: true });
    }
  }

  /**
   * Returns the last change of a key that the node has stored although the answer was lost.
   *
   * A key's history doesn't list idempotency keys. So this repeats each such write with a condition that no value meets:
   * a node that has the write answers with its id, and any other node refuses. Neither stores anything.
   * @param {string} topic
   * @param {string} key
   * @returns {Promise<{id: string, value?: Value} | undefined>}
   */
  async findStored(topic, key) {
    const lost = [...this.#unanswered.values()].filter(({ isLost, path }) => isLost && path[1] === topic && path[3] === key);
    for (const write of lost.reverse()) {
      const id = await transmit(write, { "If-Match": '"none"' }).catch((error) => (error.status === 412 ? undefined : Promise.reject(error)));
      if (!id) continue;
      noteSaved(topic, key, id);
      return { id, value: write.value };
    }
    return undefined;
  }

  /**
   * Sets or removes a key, and returns the write's id. If the key no longer has the value `seen`, the error has the
   * key's state as `rival`, in the form of `readKey`.
   * @param {string} topic
   * @param {string} key
   * @param {Value | undefined | null} seen `undefined` means that the key has no value, and `null` that the token can't read it.
   * @param {Value} [value] Without a value, the key is removed.
   * @returns {Promise<string>}
   */
  async change(topic, key, seen, value, mayRetry = true) {
    const condition = seen === null ? {} : seen ? { "If-Match": `"${seen.id}"` } : { "If-None-Match": "*" };
    try {
      const id = await this.send(value ? "PUT" : "DELETE", ["topics", topic, "keys", key], value, condition);
      noteSaved(topic, key, id);
      return id;
    } catch (error) {
      if (error.status !== 412) throw error;
      const rival = await readKey(topic, key);
      const own = await this.findStored(topic, key);
      const isOwn = own !== undefined && own.id === rival.last?.id;
      if (isOwn && isSameValue(own.value, value)) return own.id;
      const isSeen = isOwn || isSameValue(rival.current, seen);
      if (isSeen && mayRetry) return this.change(topic, key, rival.current, value, false);
      throw isSeen ? error : Object.assign(error, { rival });
    }
  }
}
