// If a write may still take effect, its error says so once, and last.

import { GossiperError } from "./errors.js";

const DOUBT = ". The request may still take effect";
/** An error in doubt keeps its earlier message in this property, which no copy inherits. */
const PLAIN = Symbol("the message without the doubt");

/** @param {any} error */
export function isInDoubt(error) {
  return error?.[PLAIN] !== undefined;
}

/** Returns the message without the doubt. @param {any} error @returns {string} */
export function plainMessage(error) {
  return error[PLAIN] ?? error.message;
}

/**
 * Adds the doubt to an error of the client, unless it has the doubt already.
 * @param {unknown} error
 * @param {AbortSignal} [signal] Its reason belongs to the caller, and stays as it is.
 */
export function addDoubt(error, signal) {
  if (!(error instanceof GossiperError) || error === signal?.reason || isInDoubt(error)) return;
  const { message, stack } = error;
  Object.defineProperty(error, PLAIN, { value: message });
  error.message += DOUBT;
  // Node prints the stack of an uncaught error, which has its own copy of the message.
  error.stack = stack?.replace(message, () => error.message);
}

/**
 * Runs another way to make a write that has failed. Its error gets the `earlier` doubt.
 * @param {unknown} earlier @param {AbortSignal | undefined} signal @param {() => Promise<unknown>} work
 */
export async function keepingDoubt(earlier, signal, work) {
  try {
    await work();
  } catch (error) {
    if (isInDoubt(earlier)) addDoubt(error, signal);
    throw error;
  }
}
