// Each concurrent request takes a connection, so the client limits their number.

import { onAbort } from "./signals.js";

/** @typedef {{ start?: () => void, next?: Waiter }} Waiter `start` is unset once it has aborted. */

/** A semaphore that serves its callers in order. */
export class Turns {
  #free;
  /** A linked list, because shifting a long array copies it. @type {Waiter} */
  #beforeFirst = {};
  #last = this.#beforeFirst;

  /** @param {number} count */
  constructor(count) {
    this.#free = count;
  }

  get isFull() {
    return this.#free === 0;
  }

  /**
   * @template T
   * @param {AbortSignal | undefined} signal @param {() => Promise<T>} work
   */
  async run(signal, work) {
    signal?.throwIfAborted();
    if (this.isFull) await this.#wait(signal);
    else this.#free--;
    try {
      return await work();
    } finally {
      this.#pass();
    }
  }

  /** @param {AbortSignal | undefined} signal @returns {Promise<void>} */
  #wait(signal) {
    return new Promise((resolve, reject) => {
      /** @type {Waiter} */
      const waiter = {};
      const stopListening = onAbort(signal, () => {
        waiter.start = undefined;
        stopListening();
        reject(signal?.reason);
      });
      waiter.start = () => {
        stopListening();
        resolve();
      };
      this.#last.next = waiter;
      this.#last = waiter;
    });
  }

  #pass() {
    while (this.#beforeFirst.next) {
      this.#beforeFirst = this.#beforeFirst.next;
      if (this.#beforeFirst.start) return this.#beforeFirst.start();
    }
    this.#free++;
  }
}
