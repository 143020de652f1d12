// All views of a client look for a node at the same time, so they share their requests.

import { onAbort } from "./signals.js";

// Callers join a request for this long. An older one may hang in a broken connection.
const SHARED_FOR = 1000;

/**
 * Sends one request to a node for all who ask while that request is open.
 * A probe is listed only while it has a caller, so no answer is cached.
 * @template T
 */
export class Probes {
  #send;
  /** @type {Map<string, { answer: Promise<T>, stop: AbortController, until: number, callers: number }>} */
  #open = new Map();

  /** @param {(url: string, signal: AbortSignal) => Promise<T>} send */
  constructor(send) {
    this.#send = send;
  }

  /**
   * The request ends when its last caller aborts.
   * @param {string} url @param {AbortSignal} signal @returns {Promise<T>}
   */
  async ask(url, signal) {
    signal.throwIfAborted();
    const open = this.#open.get(url);
    const probe = open && performance.now() < open.until ? open : this.#begin(url);
    let stopListening = () => {};
    probe.callers++;
    try {
      return await new Promise((resolve, reject) => {
        stopListening = onAbort(signal, () => reject(signal.reason));
        probe.answer.then(resolve, reject);
      });
    } finally {
      stopListening();
      if (--probe.callers === 0) {
        if (this.#open.get(url) === probe) this.#open.delete(url);
        probe.stop.abort();
      }
    }
  }

  /** @param {string} url */
  #begin(url) {
    const [stop, until] = [new AbortController(), performance.now() + SHARED_FOR];
    const probe = { answer: this.#send(url, stop.signal), stop, until, callers: 0 };
    this.#open.set(url, probe);
    return probe;
  }
}
