// Asks a second node about keys that have expired, without letting that node delay the view.

import { segment } from "./encoding.js";
import { RefusedError } from "./errors.js";
import { BYTES } from "./nodes.js";

/** @import { Event } from "./cursors.js" */
/** @import { Nodes } from "./nodes.js" */

// The other node is asked about this many expired keys of a chunk, and gets this long for each.
const QUESTIONS_MAX = 3;
const QUESTION_WAIT = 500;
// Questions may take this share of the view's time.
const SHARE = 0.25;
// Beyond that share, they may take this long, so that one hung node leaves time for the next.
const BURST = 2 * QUESTION_WAIT;

/**
 * A node needs several seconds to notice a partition, and a short TTL ends before that.
 *
 * The view's events wait during each question, and 10,000 expiries come in dozens of chunks. So the
 * questions have a budget of time. While it is used up, the view believes its own node.
 */
export class ExpiryCheck {
  #nodes;
  /** When the earlier questions will have taken no more than their share. */
  #repaidAt = -Infinity;

  /** @param {Nodes} nodes */
  constructor(nodes) {
    this.#nodes = nodes;
  }

  /**
   * Returns another node if it has a different value for a key that has just expired.
   * @param {string} present @param {Event[]} events @param {AbortSignal} [signal]
   */
  async findRenewal(present, events, signal) {
    const other = this.#nodes.urls.find((url) => url !== present);
    if (!other) return undefined;
    const ended = events.filter(
      ({ kind, data }) => kind === "removed" && data.reason === "expired",
    );
    const request = { expects: BYTES, timeout: QUESTION_WAIT, signal };
    for (const { data } of ended.slice(0, QUESTIONS_MAX)) {
      const began = performance.now();
      if ((this.#repaidAt - began) * SHARE > BURST) break;
      try {
        const path = `/v1/topics/${segment(data.topic)}/keys/${segment(data.key)}`;
        const { headers } = await this.#nodes.send(other, { ...request, path });
        const id = headers.get("gossiper-id");
        if (id && id !== data.id) return other;
      } catch (error) {
        // The other node lacks the key, too, or no URL can name the key.
        if (!(error instanceof RefusedError || error instanceof TypeError)) break;
      } finally {
        this.#repaidAt = Math.max(this.#repaidAt, began) + (performance.now() - began) / SHARE;
      }
    }
    return undefined;
  }
}
