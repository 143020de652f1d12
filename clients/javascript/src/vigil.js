// Tells a slow link or a busy node from a frozen node, during one attempt.

import { concat } from "./encoding.js";
import { TIMER_MAX, onAbort } from "./signals.js";

/** @import { Reply } from "./transport.js" */

// The limits are those of the command.
// A request gets the timeout once more for each part of this size.
const BYTES_PER_TIMEOUT = 32 << 10;
// On a slow link, a probe queues behind the upload. So it gets up to this many timeouts, unless
// another URL answers.
const PROBE_TIMEOUTS_MAX = 4;

/**
 * Sends one request without a time limit, and returns whether it was answered.
 * @typedef {(signal: AbortSignal) => Promise<boolean>} Probe
 */

/**
 * Measures how long a node has given no sign of life. Each part of the answer is such a sign. The
 * progress of an upload hides in buffers, so during a long request, an answered probe also counts.
 */
export class Vigil {
  /** The node has answered probes until `partsMax` ended the attempt. */
  needsMoreTime = false;
  #isCapped;
  #timeout;
  #parts;
  #extension;
  #heardAt = performance.now();
  #grace = 0;

  /** @param {number} timeout @param {number} size @param {number} partsMax @param {number} workMax */
  constructor(timeout, size, partsMax, workMax) {
    this.#timeout = timeout;
    const parts = Math.floor(size / BYTES_PER_TIMEOUT);
    this.#parts = Math.min(parts, partsMax);
    this.#isCapped = this.#parts < parts;
    this.#extension = (this.#parts && this.#parts * timeout) + workMax;
  }

  get isLong() {
    return this.#extension > 0;
  }

  silence = () => Math.max(performance.now() - this.#heardAt - this.#grace, 0);

  /**
   * Waits for the headers of the answer, and probes the node meanwhile.
   * @param {Promise<Reply>} answer @param {Probe} node @param {Probe[]} others
   */
  async wait(answer, node, others) {
    const stop = new AbortController();
    void this.#keepProbing(node, others, stop.signal);
    try {
      return await answer;
    } finally {
      stop.abort();
    }
  }

  /**
   * Reads the body of the answer. That can take any time, as long as it makes progress.
   * @param {Reply} response
   */
  async read(response) {
    this.#hear();
    const chunks = [];
    for (let chunk; (chunk = await response.read()); this.#hear()) chunks.push(chunk);
    return concat(chunks);
  }

  #hear() {
    this.#heardAt = performance.now();
    this.#grace = 0;
  }

  /** @param {Probe} node @param {Probe[]} others @param {AbortSignal} signal */
  async #keepProbing(node, others, signal) {
    const end = performance.now() + this.#extension;
    while (performance.now() < end && !signal.aborted) {
      const round = new AbortController();
      if (this.#parts > 0) {
        this.#grace = Math.min(this.#parts, PROBE_TIMEOUTS_MAX - 1) * this.#timeout;
        for (const other of others) {
          void answers(other, this.#timeout / 2, round.signal).then(
            (it) => it && (this.#grace = 0),
          );
        }
      }
      if (await answers(node, this.#timeout / 4, signal)) this.#hear();
      round.abort();
    }
    this.needsMoreTime = this.#isCapped && !signal.aborted;
  }
}

/**
 * Sends a probe after each pause. Returns true when one is answered, and false if the signal aborts.
 * @param {Probe} probe @param {number} pause @param {AbortSignal} signal
 */
async function answers(probe, pause, signal) {
  while (!signal.aborted) {
    await new Promise((resolve) => {
      const end = () => {
        clearTimeout(timer);
        stopListening();
        resolve(undefined);
      };
      const timer = setTimeout(end, Math.min(pause, TIMER_MAX));
      const stopListening = onAbort(signal, end);
    });
    if (!signal.aborted && (await probe(signal))) return !signal.aborted;
  }
  return false;
}
