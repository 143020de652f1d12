// Recognizes repeated messages, in bounded memory.

/** @import { Message } from "../types.js" */

// The size of each table. A reconnect usually repeats at most 256 messages.
export const WINDOW = 10_000;
// After an hour, nodes may accept an idempotency key for a new message.
const REQUEST_LIFETIME = 3_600_000;

/**
 * Remembers recent ids one by one, because a message can arrive late after a gap.
 *
 * An id names a start of its publisher, and ends with a sequence number. Of older ids, only the
 * highest number per start remains, which is enough to skip a replay of any length.
 */
export class Seen {
  /** @type {Map<string, { start: string, number: number }>} */
  #ids = new Map();
  /** @type {Map<string, number>} */
  #floors = new Map();
  /** @type {Map<string, number>} */
  #requests = new Map();

  /** Returns whether the message is new. @param {Message} message @param {string} [request] */
  add(message, request) {
    return this.#addId(message.id) && (request === undefined || this.#addRequest(message, request));
  }

  /** @param {string} id */
  #addId(id) {
    const start = id.slice(0, id.lastIndexOf("-"));
    const number = Number(id.slice(start.length + 1));
    if (this.#ids.has(id) || number <= (this.#floors.get(start) ?? -1)) return false;
    const old = put(this.#ids, id, { start, number });
    if (old) put(this.#floors, old.start, Math.max(old.number, this.#floors.get(old.start) ?? -1));
    return true;
  }

  /**
   * A request that was retried at another node can have two ids.
   * @param {Message} message @param {string} request
   */
  #addRequest({ topic, payload, time }, request) {
    let fnv1a = 0x811c9dc5 | 0;
    // With a callback or an iterator, this would take longer than receiving the payload.
    for (let at = 0; at < payload.length; at++) fnv1a = Math.imul(fnv1a ^ payload[at], 0x01000193);
    const name = JSON.stringify([topic, request, fnv1a]);
    const earlier = this.#requests.get(name) ?? -Infinity;
    if (Math.abs(time.getTime() - earlier) < REQUEST_LIFETIME) return false;
    put(this.#requests, name, time.getTime());
    return true;
  }
}

/**
 * Adds an entry. If the table is full, this removes and returns its oldest value.
 * @template T
 * @param {Map<string, T>} table @param {string} key @param {T} value
 */
function put(table, key, value) {
  table.delete(key);
  table.set(key, value);
  if (table.size <= WINDOW) return undefined;
  const [[oldKey, oldValue]] = table;
  table.delete(oldKey);
  return oldValue;
}
