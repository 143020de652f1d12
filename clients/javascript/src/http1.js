// Keeps Node's `fetch` on HTTP/1.1.
//
// From Node 26 on, `fetch` offers HTTP/2. Aborting a request then ends only its stream, so each
// retry would use the same connection, even if that has gone silent.

// undici keeps a global dispatcher for each of its two interfaces. A program may replace these
// dispatchers, as for a proxy or a mock, so requests still go through them.
const CURRENT = Symbol.for("undici.globalDispatcher.2");
// The `fetch` of undici 7 and earlier needs this one, and offers no HTTP/2 by itself.
const LEGACY = Symbol.for("undici.globalDispatcher.1");
const globals = /** @type {any} */ (globalThis);

const dispatcher = {
  get isMockActive() {
    return globals[CURRENT].isMockActive || globals[LEGACY]?.isMockActive;
  },
  /**
   * A program may have replaced `fetch`, so only the handler shows which undici is calling.
   * @param {object} options @param {{ onRequestStart?: unknown }} handler
   */
  dispatch(options, handler) {
    if (!handler.onRequestStart) return globals[LEGACY].dispatch(options, handler);
    const target = globals[CURRENT];
    // Some versions of undici's MockAgent miss a request with `allowH2: false`, and really send it.
    return target.dispatch(target.isMockActive ? options : { ...options, allowH2: false }, handler);
  },
};

/** @param {string} url @param {RequestInit} request */
export function fetchWithHttp1(url, request) {
  const isNeeded = url.startsWith("https:") && hasUndici8();
  return fetch(url, isNeeded ? /** @type {RequestInit} */ ({ ...request, dispatcher }) : request);
}

/**
 * Only Node's own undici counts. Any module may import undici 8 from npm, and the option
 * `dispatcher` would then displace the agent of a program that wraps `fetch`.
 */
function hasUndici8() {
  if (!(parseInt(globals.process?.versions?.undici) >= 8)) return false;
  // Node loads its undici when a class such as `Response` is first read. That sets both
  // dispatchers, and so would replace an agent that the program has given to an older undici.
  // If Node's `fetch` then uses HTTP/2 for one request, the retry still gets another connection.
  if (!globals[LEGACY]) void globals.Response;
  return Boolean(globals[CURRENT]);
}
