// Decides what follows a failed attempt of a request. It does no I/O, and reads no clock.
// `clients/README.md` has the contract in words, and `clients/request-cases.txt` has its cases.

/** @import { GossiperError } from "./errors.js" */

// A large write's first attempt gets this many further timeouts, and each retry twice as many.
// Behind a load balancer, a healthy node may answer the probes for a frozen one.
const FIRST_PARTS_MAX = 3;

/**
 * - `unavailable`: The URL gave no answer, or one such as 503 that may pass.
 * - `untrusted`: The client has rejected the URL's certificate.
 * - `page`: The answer wasn't a node's, but for example a proxy's login page.
 * - `final`: No other attempt would help: a node has refused the request, or the client is closed.
 * @typedef {"unavailable" | "untrusted" | "page" | "final"} Cause
 */

/** A failed attempt. */
export class Miss {
  /** The request was a write, and a node may have carried it out. */
  mayHaveApplied = false;
  /** The attempt has ended although its large body may only need more time. */
  needsMoreTime = false;

  /** @param {string} url @param {Cause} cause @param {GossiperError} error */
  constructor(url, cause, error) {
    this.url = url;
    this.cause = cause;
    this.error = error;
  }
}

/**
 * What stays the same for all attempts of one request.
 * @typedef {object} Policy
 * @property {number} urlCount
 * @property {boolean} mayRetry The caller allows more than one attempt.
 * @property {boolean} mayRepeat The request may be sent again although a node may have carried it out.
 */

/**
 * `retry` makes the next attempt at once, and `pause` makes it after a pause.
 * @typedef {{ action: "retry" | "pause" } | { action: "fail", error: GossiperError }} Step
 */

/**
 * @param {Policy} policy
 * @param {Miss[]} misses The request's attempts so far.
 * @param {boolean} isLate `retryFor` is over.
 * @returns {Step}
 */
export function nextStep(policy, misses, isLate) {
  const last = misses[misses.length - 1];
  const hasTriedAll = misses.length >= policy.urlCount;
  const causedBy = (/** @type {Cause} */ cause) => misses.filter((miss) => miss.cause === cause);
  const isEverywhere = (/** @type {Cause} */ cause) =>
    new Set(causedBy(cause).map((miss) => miss.url)).size === policy.urlCount;

  if (last.cause === "final") return fail(last.error);
  if (!policy.mayRetry || (last.mayHaveApplied && !policy.mayRepeat)) return fail(last.error);
  if (last.needsMoreTime) return { action: "retry" };
  // A page usually shows a wrong URL or a missing login, which waiting doesn't cure.
  const page = causedBy("page").at(-1);
  if (hasTriedAll && page) return fail(page.error);
  if ((hasTriedAll && isLate) || isEverywhere("untrusted")) return fail(last.error);
  return { action: "pause" };
}

/**
 * For how many parts of a large body the next attempt gets another timeout.
 * @param {Policy} policy @param {Miss[]} misses
 */
export function partsMax(policy, misses) {
  const doublings = misses.filter((miss) => miss.needsMoreTime).length;
  return policy.mayRetry ? FIRST_PARTS_MAX * 2 ** doublings : Infinity;
}

/** No later attempt can disprove that an earlier attempt was applied. @param {Miss[]} misses */
export function leavesDoubt(misses) {
  return misses.some((miss) => miss.mayHaveApplied);
}

/** @param {GossiperError} error @returns {Step} */
function fail(error) {
  return { action: "fail", error };
}
