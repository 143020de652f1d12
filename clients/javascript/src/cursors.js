// Decides, without I/O, what a subscription delivers and where it resumes.

import { contentOf } from "./encoding.js";
import { Seen } from "./seen.js";

/** @import { Message } from "../types.js" */
/** @typedef {{ id: string, kind: string, data: any }} Event */

export class MessageCursor {
  /** A notice of a gap has come, and no message has carried it to the application yet. */
  hasTrailingGap = false;
  #reader;
  #warn;
  #seen = new Seen();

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

  /** Returns the query of a new connection. */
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
      this.hasTrailingGap = true;
    }
    if (kind !== "message") return [];
    const message = {
      id: data.id,
      topic: data.topic,
      ...contentOf(data),
      publisher: data.publisher,
      author: data.author,
      time: new Date(data.time_ms),
      key: data.key,
      removed: data.removed ?? false,
      afterGap: this.hasTrailingGap,
      position: portable,
    };
    if (!this.#seen.add(message, data.request)) return [];
    this.hasTrailingGap = false;
    return [message];
  }
}
