/** @import { BatchReceipt, Receipt } from "../types.js" */

export class GossiperError extends Error {
  name = "GossiperError";
}

export class RefusedError extends GossiperError {
  name = "RefusedError";
  /** @type {string | undefined} */
  code;

  /** @param {string} reason @param {number} status */
  constructor(reason, status) {
    super(`${reason} (HTTP ${status})`);
    this.reason = reason;
    this.status = status;
  }
}

export class ConflictError extends RefusedError {
  name = "ConflictError";
  /** @type {string | undefined} */
  currentId;
}

export class UnavailableError extends GossiperError {
  name = "UnavailableError";
  /** @type {string | undefined} */
  idempotencyKey;
}

export class ReachError extends GossiperError {
  name = "ReachError";

  /**
   * @param {string} message @param {Receipt | BatchReceipt} receipt @param {string} idempotencyKey
   */
  constructor(message, receipt, idempotencyKey) {
    super(message);
    this.receipt = receipt;
    this.idempotencyKey = idempotencyKey;
  }
}

/**
 * Whether a request that has worked before may work again. A restarting proxy may show a page of
 * its own, or lack the route for a moment.
 * @param {unknown} error
 * @returns {error is GossiperError}
 */
export function mayPass(error) {
  return error instanceof RefusedError ? error.status === 404 : error instanceof GossiperError;
}

/** Whether a node has refused the token. @param {unknown} error */
export function isDenial(error) {
  return error instanceof RefusedError && [401, 403].includes(error.status);
}
