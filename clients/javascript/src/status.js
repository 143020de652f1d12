// A node's own account of how current it is.

/**
 * @typedef {object} Status
 * @property {string} state "caught_up", "catching_up", "isolated", or "unknown" until a node has said.
 * @property {number} up How many members are up.
 * @property {number} members
 */

/** @type {Status} */
const UNKNOWN = { state: "unknown", up: 0, members: 0 };
/** @type {Status} */
export const WORST = { state: "isolated", up: 0, members: 0 };

/** @param {import("./transport.js").HeaderList} headers @returns {Status} */
export function statusOf(headers) {
  const state = headers.get("gossiper-status");
  const count = (/** @type {string} */ name) => Number(headers.get(`gossiper-${name}`));
  return state ? { state, up: count("members-up"), members: count("members") } : UNKNOWN;
}

/** @param {any} data @returns {Status} */
export function statusOfEvent(data) {
  return { state: data.status, up: data.members_up, members: data.members };
}

/** Whether a watcher has no reason to look for another node. @param {Status} status */
export function isGood({ state, up, members }) {
  return state === "caught_up" && members > 1 && 2 * up > members;
}

/** A node that has lost its data can take itself for a cluster of one. @param {Status} status */
export function isCaughtUpWithOthers({ state, members }) {
  return state === "caught_up" && members > 1;
}

/** @param {Status} one @param {Status} other */
export function isBetter(one, other) {
  return (level(one) - level(other) || one.up - other.up || one.members - other.members) > 0;
}

/** A node without members may have lost its data, so it comes last. @param {Status} status */
function level(status) {
  return Number(isCaughtUpWithOthers(status));
}

/**
 * Compares the ids of two clusters. An unknown cluster has no ids, and is never foreign.
 * @param {string[]} one @param {string[]} other
 */
export function areForeign(one, other) {
  return one.length > 0 && other.length > 0 && !one.some((id) => other.includes(id));
}
