// Ways to wake a call that waits.

// Longer timers would fire at once.
export const TIMER_MAX = 2 ** 31 - 1;

// Node warns of a leak if a signal has more than ten listeners, so all calls share one.
/** @type {WeakMap<AbortSignal, { callbacks: Set<() => void>, listener: () => void }>} */
const shared = new WeakMap();

/**
 * Calls `callback` when the signal aborts. Returns a function that cancels this.
 * @param {AbortSignal | undefined} signal @param {() => void} callback
 */
export function onAbort(signal, callback) {
  if (!signal) return () => {};
  const { callbacks, listener } = shared.get(signal) ?? share(signal);
  if (callbacks.size === 0) signal.addEventListener("abort", listener);
  callbacks.add(callback);
  return () => {
    callbacks.delete(callback);
    if (callbacks.size === 0) signal.removeEventListener("abort", listener);
  };
}

/** @param {AbortSignal} signal */
function share(signal) {
  /** @type {Set<() => void>} */
  const callbacks = new Set();
  const entry = { callbacks, listener: () => callbacks.forEach((callback) => callback()) };
  shared.set(signal, entry);
  return entry;
}

/** Wakes one waiting call. A ring without one is kept for the next. */
export class Alarm {
  #hasRung = false;
  #wake = () => {};

  ring() {
    this.#hasRung = true;
    this.#wake();
  }

  /** Returns after a ring, or after this time. @param {number} time */
  async wait(time) {
    if (!this.#hasRung) {
      await new Promise((resolve) => {
        const timer = setTimeout(resolve, Math.min(time, TIMER_MAX));
        this.#wake = () => resolve(clearTimeout(timer));
      });
    }
    this.#hasRung = false;
  }
}
