// Looks for a node that has caught up, while the client's own node says that it is isolated.

import { isCaughtUpWithOthers, statusOf } from "./status.js";

// Callers wait this long for a search, which is enough for a healthy node nearby.
export const PATIENCE = 250;
// A search ends after this time, and the next one begins no earlier.
const PERIOD = 2000;
// After a slow search, callers don't wait for the next searches for this long.
export const STRANDED_FOR = 5000;

/**
 * Asks the other nodes for their status once, in the background. The first node that has caught up
 * is passed to `onFound`, even if no caller waits any more. `onSlow` is called when a node's
 * silence has outlasted the callers' patience, and again when it has outlasted the search.
 */
export class Search {
  hasFound = false;
  #began = performance.now();

  /**
   * @param {string[]} urls @param {import("./probes.js").Probes<import("./nodes.js").Answer>} probes
   * @param {(url: string) => void} onFound @param {() => void} onSlow
   */
  constructor(urls, probes, onFound, onSlow) {
    const stop = new AbortController();
    const timer = setTimeout(() => {
      stop.abort();
      onSlow();
    }, PERIOD);
    const checks = urls.map(async (url) => {
      const { headers } = await probes.ask(url, stop.signal);
      if (this.hasFound || !isCaughtUpWithOthers(statusOf(headers))) return;
      this.hasFound = true;
      stop.abort();
      onFound(url);
    });
    const ended = Promise.allSettled(checks).then(() => clearTimeout(timer));
    /** Resolves when the search has ended, or has run for `PATIENCE`. */
    this.waited = settlesWithin(PATIENCE, ended).then((isQuick) => isQuick || onSlow());
  }

  get isOutdated() {
    return performance.now() >= this.#began + PERIOD;
  }
}

/** @param {number} time @param {Promise<unknown>} promise @returns {Promise<boolean>} */
export function settlesWithin(time, promise) {
  return new Promise((resolve) => {
    const timer = setTimeout(() => resolve(false), time);
    const end = () => {
      clearTimeout(timer);
      resolve(true);
    };
    promise.then(end, end);
  });
}
