// Decides, without I/O, what a subscription delivers and where it resumes.

import { contentOf, entryOf } from "./encoding.js";
import { Seen } from "./seen.js";

/** @import { Change, Message } from "../types.js" */
/** @typedef {{ id: string, kind: string, data: any }} Event */

/**
 * @template T
 * @typedef {object} Cursor
 * @property {boolean} needsCurrentNode
 * @property {() => import("./encoding.js").Query} begin Prepares for a new connection.
 * @property {(event: Event) => T[]} handle Returns the items to deliver.
 */

export class MessageCursor {
  needsCurrentNode = false;
  #reader;
  #warn;
  #seen = new Seen();
  #afterGap = false;

  /**
   * @param {string[]} patterns @param {string} since
   * @param {(warning: string) => void} warn @param {string} [reader]
   */
  constructor(patterns, since, warn, reader) {
    if (typeof since !== "string") throw new TypeError('since is "now", "start", or a position');
    if (since === "latest") throw new TypeError("use latest() to follow the newest values");
    this.patterns = patterns;
    /** The number of messages, the last id, and the last long id, which every node accepts. */
    this.progress = { count: 0, exact: "", portable: since };
    this.#reader = reader;
    this.#warn = warn;
  }

  begin() {
    return {
      topic: this.patterns,
      // A load balancer can change the node at any time, so short ids are of no use here.
      from: this.progress.portable,
      // A reader also resumes by position, because the next node may not have heard of it.
      reader: this.progress.exact ? undefined : this.#reader,
    };
  }

  /** @param {Event} event @returns {Message[]} */
  handle({ id, kind, data }) {
    let { count, portable } = this.progress;
    if (id.includes(".") || !portable.includes(".")) portable = id;
    if (kind === "message") count++;
    this.progress = { count, exact: id, portable };
    if (kind === "truncated") {
      this.#warn(`messages of ${this.patterns.join(", ")} may have expired unread`);
      this.#afterGap = true;
    }
    if (kind !== "message") return [];
    const message = {
      id: data.id,
      topic: data.topic,
      ...contentOf(data),
      publisher: data.publisher,
      time: new Date(data.time_ms),
      key: data.key,
      removed: data.removed ?? false,
      afterGap: this.#afterGap,
      position: portable,
    };
    if (!this.#seen.add(message, data.request)) return [];
    this.#afterGap = false;
    return [message];
  }
}

/** Every connection begins with all values. This delivers only the differences. */
export class LatestCursor {
  needsCurrentNode = false;
  #patterns;
  #warn;
  /** @type {Map<string, { payload?: string, payload_base64?: string }>} */
  #values = new Map();
  /** @type {Set<string>} */
  #missing = new Set();

  /** @param {string[]} patterns @param {(warning: string) => void} warn */
  constructor(patterns, warn) {
    this.#patterns = patterns;
    this.#warn = warn;
  }

  begin() {
    this.#missing = new Set(this.#values.keys());
    return { topic: this.#patterns, from: "latest" };
  }

  /** @param {Event} event @returns {Change[]} */
  handle({ kind, data }) {
    // From now on, a node that is behind would bring old values back.
    this.needsCurrentNode = true;
    switch (kind) {
      case "message":
        return this.#set(JSON.stringify([data.topic, data.key]), data);
      case "removed":
        return this.#remove(JSON.stringify([data.topic, data.key]));
      case "live":
        return [...this.#missing].flatMap((name) => this.#remove(name));
      case "truncated":
        if (data.key !== undefined) {
          this.#missing.delete(JSON.stringify([data.topic, data.key]));
          const [key, topic] = [data.key, data.topic].map((name) => JSON.stringify(name));
          this.#warn(`the key ${key} of ${topic} is damaged, and waits for a repair`);
        }
        break;
      case "restarted":
        this.#missing = new Set(this.#values.keys());
    }
    return [];
  }

  /** @param {string} name @param {any} data */
  #set(name, data) {
    const old = this.#values.get(name);
    this.#missing.delete(name);
    this.#values.set(name, data);
    const isSame = old?.payload === data.payload && old?.payload_base64 === data.payload_base64;
    return isSame ? [] : [entryOf(data.topic, data)];
  }

  /** @param {string} name */
  #remove(name) {
    const [topic, key] = JSON.parse(name);
    this.#missing.delete(name);
    return this.#values.delete(name) ? [{ topic, key, value: undefined, payload: undefined }] : [];
  }
}
