// Turns a failed attempt into an error. `clients/README.md` says what follows from each kind.

import { ConflictError, GossiperError, RefusedError, UnavailableError } from "./errors.js";
import { isUntrusted } from "./tls.js";

// The topic has used up its space. Another node would accept the write only to replicate it back.
const INSUFFICIENT_STORAGE = 507;
const PRECONDITION_FAILED = 412;

/** The errors for answers that weren't a node's, such as a proxy's login page. @type {WeakSet<any>} */
export const pages = new WeakSet();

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
  const reason = (error.cause?.message || error.cause?.code || error.message).trim();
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
 * Whether a node may have carried out a request that has failed with this error.
 * @param {unknown} error @param {Response} [response]
 */
export function mayHaveApplied(error, response) {
  if (!response) return !isUntrusted(error) && !isUnconnected(error);
  return response.ok || (response.status >= 500 && response.status !== INSUFFICIENT_STORAGE);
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
