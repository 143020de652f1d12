// The last known change of a key, and the order of such changes.

/**
 * @typedef {object} KeyRecord
 * @property {any} data The change as a node writes it. A tombstone has `removed`.
 * @property {number} ends When the TTL ends, by `performance.now()`.
 * @property {boolean} [isInferred] No change has ended the value: a node lacked it, or its TTL
 *   ended by the client's clock. The tombstone has the id and the version of that value, which may
 *   still come back.
 */

/** @param {{ topic: string, key: string }} data */
export function nameOf({ topic, key }) {
  return JSON.stringify([topic, key]);
}

/** @param {KeyRecord | undefined} record */
export function hasValue(record) {
  return record !== undefined && !record.data.removed;
}

/** @param {any} data A value of a stream. @param {number} now @returns {KeyRecord} */
export function recordOf(data, now) {
  const age = Math.max(0, Date.now() - data.time_ms);
  return { data, ends: now + (data.expires_in_ms ?? (data.lifetime_ms ?? Infinity) - age) };
}

/** Whether two changes leave a key with the same value. @param {any} one @param {any} other */
export function isSameValue(one, other) {
  return one?.payload === other?.payload && one?.payload_base64 === other?.payload_base64;
}

/**
 * Whether both hold a key with the same value and TTL.
 * @param {KeyRecord} one @param {KeyRecord} other
 */
export function isRenewal({ data: one }, { data: other }) {
  return (
    Boolean(one.lifetime_ms) && one.lifetime_ms === other.lifetime_ms && isSameValue(one, other)
  );
}

/**
 * Whether its value has ended without a removal, so that a renewal may have kept it.
 * @param {KeyRecord} record
 */
export function hasLapsed(record) {
  return record.data.reason === "expired" || Boolean(record.isInferred);
}

/**
 * Returns a positive number if `one` is newer, or `undefined` if a version is missing to tell.
 * @param {KeyRecord} one @param {KeyRecord} other
 */
export function compare({ data: one }, { data: other }) {
  if (one.id === undefined || other.id === undefined) return undefined;
  const [a, b] = [partsOf(one.id), partsOf(other.id)];
  const first = a.findIndex((part, index) => part !== b[index]);
  if (first === -1) return 0;
  const byId = a[first] > b[first] ? 1 : -1;
  if (one.version !== undefined && other.version !== undefined) {
    return one.version - other.version || byId;
  }
  return first === 2 ? byId : undefined;
}

/**
 * The removal of a topic has no id, and ends all values up to its version.
 * @param {KeyRecord} removal @param {KeyRecord} value
 */
export function covers({ data: removal }, { data: value }) {
  return removal.id === undefined && value.version <= removal.version;
}

/** Stands for some values, as in a node's event `resumed`. @param {KeyRecord[]} records */
export function digestOf(records) {
  let total = 0n;
  for (const { data } of records) {
    let part = 1n;
    for (const number of [...partsOf(data.id), BigInt(data.version ?? 0), 0n]) {
      part = BigInt.asUintN(64, (part ^ number) * 0x9e3779b97f4a7c15n);
      part ^= part >> 32n;
    }
    total += part;
  }
  return BigInt.asUintN(64, total);
}

/** Returns the publisher, its incarnation, and the sequence number. @param {string} id */
export function partsOf(id) {
  const [origin, incarnation, sequence] = id.split("-");
  return [BigInt(`0x${origin}`), BigInt(`0x${incarnation}`), BigInt(sequence)];
}
