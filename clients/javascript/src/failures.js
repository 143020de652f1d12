// Turns a failed attempt into an error and a `Miss`. `retries.js` decides what follows.

import { ConflictError, GossiperError, RefusedError, UnavailableError } from "./errors.js";
import { Miss } from "./retries.js";
import { featuresOf } from "./status.js";
import { isUntrusted } from "./tls.js";

// The topic has used up its space. Another node would accept the write only to replicate it back.
const INSUFFICIENT_STORAGE = 507;
const PRECONDITION_FAILED = 412;
// With these words, a node refuses the rest of a batch of which it has stored a part.
const PARTLY_STORED = /has failed after [1-9]\d* of /;

/**
 * How far an attempt has come.
 * @typedef {object} Exchange
 * @property {boolean} isWrite The client has begun to send a write.
 * @property {boolean} isBatch
 * @property {Response} [response]
 * @property {boolean} isPage The response wasn't a node's.
 */

/**
 * Releases up to 0.6.0 send no codes. This is the only function that knows their sentences.
 * @param {any} body @returns {string | undefined}
 */
export function codeOf(body) {
  if (typeof body?.code === "string") return body.code;
  if (body?.error === "the key has no value") return "no_value";
  return body?.error === "the node hasn't caught up yet" ? "not_caught_up" : undefined;
}

/** Node gives the cause of a failed `fetch`. Browsers hide it. @param {any} error */
export function describe(error) {
  const reason = String(
    error?.cause?.message || error?.cause?.code || error?.message || error,
  ).trim();
  if (isUntrusted(error) && /unable to|signed certificate/.test(reason)) {
    return `${reason}; for a private CA, pass the option ca`;
  }
  if (/wrong version number|packet length too long/.test(reason)) {
    return "it doesn't speak TLS; if the node has no --tls-cert, write http://";
  }
  if (!(error instanceof TypeError) || !globalThis.location) return reason;
  return `${reason} (the node is unreachable, or lacks --allow-origin ${globalThis.location.origin})`;
}

/** @param {string} url @param {Response} response @param {unknown} [error] The body's `error`. */
export function errorOf(url, { ok, status, statusText, headers }, error) {
  // HTTP/2 has no status text.
  const reason = typeof error === "string" ? error : statusText || "no reason given";
  if (ok) return new GossiperError(`${url} doesn't answer like a node`);
  if (status < 400) return new GossiperError(`${url} redirects: use the final URL`);
  if ((status >= 500 && status !== INSUFFICIENT_STORAGE) || status === 408 || status === 429) {
    return new UnavailableError(`${reason} (HTTP ${status})`);
  }
  if (status === PRECONDITION_FAILED && reason === error) {
    const currentId = headers.get("etag")?.replace(/^W\/|"/g, "");
    return Object.assign(new ConflictError(reason, status), { currentId });
  }
  return new RefusedError(reason === error ? reason : `${url}: ${reason}`, status);
}

/**
 * @param {string} url @param {GossiperError} error @param {Exchange} exchange
 * @param {boolean} isCutShort The node has answered probes until the attempt's time was up.
 */
export function missOf(url, error, { isWrite, isBatch, response, isPage }, isCutShort) {
  const miss = new Miss(url, causeOf(error, isPage), error);
  miss.mayHaveApplied = isWrite && mayHaveApplied(error, response, isBatch);
  miss.needsMoreTime = isWrite && isCutShort && !response;
  const isFromOldNode = response && !isPage && featuresOf(response.headers).length === 0;
  if (isFromOldNode && error instanceof RefusedError) miss.oldNodeStatus = error.status;
  return miss;
}

/** @param {GossiperError} error @param {boolean} isPage */
function causeOf(error, isPage) {
  if (error instanceof UnavailableError) return isUntrusted(error) ? "untrusted" : "unavailable";
  return isPage ? "page" : "final";
}

/**
 * Whether a node may have carried out a request that has failed with this error.
 * @param {unknown} error @param {Response | undefined} response @param {boolean} isBatch
 */
function mayHaveApplied(error, response, isBatch) {
  if (!response) return !isUntrusted(error) && !isUnconnected(error);
  if (error instanceof RefusedError && PARTLY_STORED.test(error.reason)) return true;
  const { ok, status } = response;
  return ok || (status >= 500 && (isBatch || status !== INSUFFICIENT_STORAGE));
}

/** Whether no connection was made. Browsers don't tell. @param {any} error @returns {boolean} */
function isUnconnected(error) {
  if (!error) return false;
  // A name with several addresses has an error for each.
  if (Array.isArray(error.errors)) return error.errors.every(isUnconnected);
  return (
    ["connect", "getaddrinfo"].includes(error.syscall) ||
    error.code === "UND_ERR_CONNECT_TIMEOUT" ||
    isUnconnected(error.cause)
  );
}
