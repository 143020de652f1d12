// The parts that all writes share: conditions and idempotency keys.

import { header } from "./encoding.js";
import { UnavailableError } from "./errors.js";

/** @import { Nodes, Request } from "./nodes.js" */

/**
 * Sends a write with an idempotency key, so that all attempts count as one.
 * @param {Nodes} nodes @param {Request} request @param {string} idempotencyKey
 */
export async function sendOnce(nodes, request, idempotencyKey) {
  const key = header("an idempotency key", idempotencyKey);
  const headers = { ...request.headers, "idempotency-key": key };
  try {
    return await nodes.request({ ...request, headers });
  } catch (error) {
    if (error instanceof UnavailableError) error.idempotencyKey = idempotencyKey;
    throw error;
  }
}

/** @param {Request} request @param {string} [ifMatch] @param {boolean} [ifAbsent] @returns {Request} */
export function withCondition(request, ifMatch, ifAbsent) {
  const headers = conditionOf(ifMatch, ifAbsent);
  if (!headers) return request;
  // A node that is so old that it would ignore the header refuses this parameter.
  const query = { ...request.query, conditional: "true" };
  return { ...request, headers, query };
}

/**
 * @param {string} [ifMatch] @param {boolean} [ifAbsent]
 * @returns {Record<string, string> | undefined}
 */
function conditionOf(ifMatch, ifAbsent) {
  if (ifMatch === undefined) return ifAbsent ? { "if-none-match": "*" } : undefined;
  if (ifAbsent) throw new TypeError("a write takes ifMatch or ifAbsent, not both");
  const id = header("ifMatch", ifMatch).replaceAll('"', "");
  return { "if-match": id === "*" ? id : `"${id}"` };
}

/** Pages without HTTPS lack `crypto.randomUUID`. */
export function randomKey() {
  return crypto.getRandomValues(new Uint8Array(18)).toBase64();
}
