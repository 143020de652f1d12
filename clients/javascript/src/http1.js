// Keeps Node's `fetch` on HTTP/1.1.
//
// From Node 26 on, `fetch` offers HTTP/2. Aborting a request then ends only its stream, so each
// retry would use the same connection, even if that has gone silent.

// The dispatcher of undici 8, on which that `fetch` is built. A program may replace it, as for a
// proxy or a mock, so requests still go through it.
const DISPATCHER = Symbol.for("undici.globalDispatcher.2");
const globals = /** @type {any} */ (globalThis);

const dispatcher = {
  get isMockActive() {
    return globals[DISPATCHER].isMockActive;
  },
  /** @param {object} options @param {unknown} handler */
  dispatch(options, handler) {
    const target = globals[DISPATCHER];
    // Some versions of undici's MockAgent miss a request with `allowH2: false`, and really send it.
    return target.dispatch(target.isMockActive ? options : { ...options, allowH2: false }, handler);
  },
};

/** @param {string} url @param {RequestInit} request */
export function fetchWithHttp1(url, request) {
  const hasUndici8 = parseInt(globals.process?.versions?.undici) >= 8;
  // Node loads undici, which sets the dispatcher, when a class such as `Response` is first read.
  const isNeeded =
    hasUndici8 && url.startsWith("https:") && globals.Response && globals[DISPATCHER];
  return fetch(url, isNeeded ? /** @type {RequestInit} */ ({ ...request, dispatcher }) : request);
}
