// Chooses the node for a write by asking first, because an isolated node accepts writes, too.

import { settlesWithin } from "./search.js";
import { TIMER_MAX } from "./signals.js";
import { isCaughtUpWithOthers } from "./status.js";

/** @import { Status } from "./status.js" */

// Both times are those of the command. An answer says for this long how its node is.
export const KNOWN_FOR = 1000;
// After this time without an answer, the next node is asked as well.
const HEDGE_AFTER = 1000;
// Stands for the status of a URL that has answered the probe with a refusal or a page.
export const REFUSED = "refused";

/**
 * Asks one node after another, without cancelling the slow ones. Returns the first node that is
 * current, or else the first that has answered. A URL that has `REFUSED` is the last resort, because
 * a proxy may refuse only the probe. `ask` returns nothing if a node fails, and so does this
 * function if all fail or take longer than `timeout`.
 * @param {string[]} urls @param {(url: string) => Promise<Status | "refused" | undefined>} ask
 * @param {number} timeout
 * @returns {Promise<{ url: string, isCurrent: boolean } | undefined>}
 */
export async function choose(urls, ask, timeout) {
  const waiting = [...urls];
  /** @type {Map<string, Promise<{ url: string, status?: Status | "refused" }>>} */
  const running = new Map();
  /** @type {string | undefined} */
  let fallback;
  /** @type {string | undefined} */
  let lastResort;
  while (waiting.length + running.size > 0) {
    for (const url of waiting.splice(0, 1)) {
      const answer = ask(url).then((status) => ({ url, status }));
      running.set(url, answer);
    }
    const limit = Math.min(waiting.length > 0 || fallback ? HEDGE_AFTER : TIMER_MAX, timeout);
    const next = Promise.race(running.values());
    if (!(await settlesWithin(limit, next))) {
      if (waiting.length === 0) break;
      continue;
    }
    const { url, status } = await next;
    running.delete(url);
    if (status === REFUSED) lastResort ??= url;
    if (!status || status === REFUSED) continue;
    // A node that knows no other member may have lost its data, so no client moves there while it
    // has a choice.
    const mayStay = status.state === "caught_up" && url === urls[0];
    if (isCaughtUpWithOthers(status) || mayStay) {
      return { url, isCurrent: true };
    }
    fallback ??= url;
  }
  fallback ??= lastResort;
  return fallback ? { url: fallback, isCurrent: false } : undefined;
}
