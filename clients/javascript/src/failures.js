// Turns a failed attempt into an error and a `Miss`. `retries.js` decides what follows.

import { ConflictError, GossiperError, RefusedError, UnavailableError } from "./errors.js";
import { Miss } from "./retries.js";
import { isUntrusted } from "./tls.js";

/** @import { Reply } from "./transport.js" */

// The topic has used up its space. Another node would accept the write only to replicate it back.
const INSUFFICIENT_STORAGE = 507;
const PRECONDITION_FAILED = 412;
const METHOD_NOT_ALLOWED = 405;
// The oldest release of gossiperd that the client works with.
const OLDEST = "0.13.0";
// With these words, a node refuses the rest of a batch of which it has stored a part.
const PARTLY_STORED = /has failed after [1-9]\d* of /;

/**
 * How far an attempt has come.
 * @typedef {object} Exchange
 * @property {boolean} isWrite The client has begun to send a write.
 * @property {Reply} [response]
 * @property {boolean} isPage The response wasn't a node's.
 */

/** Browsers hide the cause of a failed `fetch`. @param {any} error */
export function describe(error) {
  const source = error instanceof TypeError ? (error.cause ?? error) : error;
  const reason = String(source?.message || source?.code || source).trim();
  if (isUntrusted(error) && /unable to|signed certificate/.test(reason)) {
    return `${reason}; for a private CA, pass the option ca`;
  }
  if (/wrong version number|packet length too long/.test(reason)) {
    return "it doesn't speak TLS; if the node has no --tls-cert, write http://";
  }
  if (!(error instanceof TypeError) || !globalThis.location) return reason;
  return `${reason} (the node is unreachable, or lacks --allow-origin ${globalThis.location.origin})`;
}

/** @param {string} url @param {Reply} response @param {unknown} [error] The body's `error`. */
export function errorOf(url, { status, statusText, headers }, error) {
  // HTTP/2 has no status text.
  const reason = typeof error === "string" ? error : statusText || "no reason given";
  if (isSuccess(status)) {
    return new GossiperError(`${url} doesn't answer like a node of version ${OLDEST} or later`);
  }
  if (status < 400) return new GossiperError(`${url} redirects: use the final URL`);
  if ((status >= 500 && status !== INSUFFICIENT_STORAGE) || status === 408 || status === 429) {
    return new UnavailableError(`${reason} (HTTP ${status})`);
  }
  if (status === PRECONDITION_FAILED && reason === error) {
    const currentId = headers.get("etag")?.replace(/^W\/|"/g, "");
    return Object.assign(new ConflictError(reason, status), { currentId });
  }
  if (reason !== error) return new RefusedError(`${url}: ${reason}`, status);
  // A node refuses the methods and parameters that it doesn't know.
  const isUnknown =
    status === METHOD_NOT_ALLOWED || (status === 400 && /unknown field `/.test(reason));
  const advice = isUnknown ? `; the node may be older than ${OLDEST}: upgrade it` : "";
  return new RefusedError(reason + advice, status);
}

/** A browser gives a redirect the status 0. @param {number} status */
export function isSuccess(status) {
  return status >= 200 && status < 300;
}

/**
 * @param {string} url @param {GossiperError} error @param {Exchange} exchange
 * @param {boolean} isCutShort The node has answered probes until the attempt's time was up.
 */
export function missOf(url, error, { isWrite, response, isPage }, isCutShort) {
  const miss = new Miss(url, causeOf(error, isPage), error);
  miss.mayHaveApplied = isWrite && mayHaveApplied(error, response);
  miss.needsMoreTime = isWrite && isCutShort && !response;
  return miss;
}

/** @param {GossiperError} error @param {boolean} isPage */
function causeOf(error, isPage) {
  if (error instanceof UnavailableError) return isUntrusted(error) ? "untrusted" : "unavailable";
  return isPage ? "page" : "final";
}

/**
 * Whether a node may have carried out a request that has failed with this error.
 * @param {unknown} error @param {Reply | undefined} response
 */
function mayHaveApplied(error, response) {
  if (!response) return !isUntrusted(error) && !isUnconnected(error);
  if (error instanceof RefusedError && PARTLY_STORED.test(error.reason)) return true;
  const { status } = response;
  return isSuccess(status) || (status >= 500 && status !== INSUFFICIENT_STORAGE);
}

/** Whether no connection was made. Browsers don't tell. @param {any} error @returns {boolean} */
function isUnconnected(error) {
  if (!error) return false;
  // A name with several addresses has an error for each.
  if (Array.isArray(error.errors)) return error.errors.every(isUnconnected);
  return (
    ["connect", "getaddrinfo"].includes(error.syscall) ||
    error.code === "ERR_PROXY_TUNNEL" ||
    isUnconnected(error.cause)
  );
}
