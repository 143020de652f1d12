// Warnings from background tasks, which have no caller to throw to.

import { GossiperError } from "./errors.js";

/** @param {string} warning */
export function print(warning) {
  console.warn(`gossiper: ${warning}`);
}

/**
 * Returns a function that passes a warning to `warn`, and prints the warning if `warn` fails.
 * @param {(warning: string) => unknown} warn @returns {(warning: string) => void}
 */
export function neverFailing(warn) {
  return async (warning) => {
    try {
      await warn(warning);
    } catch (error) {
      print(`${warning} (onWarning has failed: ${traceOf(error)})`);
    }
  };
}

/** An error of the client explains itself, and needs no stack. @param {unknown} error */
export function reasonOf(error) {
  return error instanceof GossiperError ? error.message : traceOf(error);
}

/** Describes an unexpected exception, which can be any value. @param {any} error */
export function traceOf(error) {
  return String(error?.stack ?? error);
}
