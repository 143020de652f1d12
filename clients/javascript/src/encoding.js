// Converts names and payloads to and from their form in HTTP.

// Jest's jsdom lacks both classes, and a test there must be able to import the client.
/** @type {TextEncoder | undefined} */
let encoder;
/** @type {TextDecoder | undefined} */
let decoder;

/** Bytes that aren't UTF-8 become U+FFFD. @param {Uint8Array} bytes */
export function decode(bytes) {
  return (decoder ??= new TextDecoder("utf-8", { ignoreBOM: true })).decode(bytes);
}

/** Decodes a file, which may begin with a byte order mark. @param {Uint8Array} bytes */
export function textOf(bytes) {
  try {
    return new TextDecoder("utf-8", { fatal: true }).decode(bytes);
  } catch {
    throw new TypeError("it isn't UTF-8: save the file as UTF-8");
  }
}

/** Copies bytes, so that all attempts send the same. @param {string | Uint8Array} payload */
export function encode(payload) {
  if (typeof payload === "string") return (encoder ??= new TextEncoder()).encode(payload);
  // `instanceof` would refuse the arrays of another realm, such as an iframe or a Jest sandbox.
  if (payload?.[Symbol.toStringTag] === "Uint8Array") return new Uint8Array(payload);
  throw new TypeError("expected a string or a Uint8Array: use JSON.stringify() for other values");
}

/** @param {Uint8Array[]} parts */
export function concat(parts) {
  const whole = new Uint8Array(parts.reduce((size, part) => size + part.length, 0));
  let offset = 0;
  for (const part of parts) {
    whole.set(part, offset);
    offset += part.length;
  }
  return whole;
}

/** @param {Uint8Array} one @param {Uint8Array} other */
export function isEqual(one, other) {
  return one.length === other.length && one.every((byte, index) => byte === other[index]);
}

/** @param {{ payload?: string, payload_base64: string }} data */
export function contentOf(data) {
  if (data.payload !== undefined) return { text: data.payload, payload: encode(data.payload) };
  const payload = Uint8Array.fromBase64(data.payload_base64);
  return { text: decode(payload), payload };
}

/** @param {string} topic @param {any} data @returns {import("../types.js").Entry} */
export function entryOf(topic, data) {
  const { text, payload } = contentOf(data);
  return { topic, key: data.key, value: text, payload, ...detailsOf(data) };
}

/** @param {any} data @returns {import("../types.js").Change} */
export function changeOf(data) {
  if (!data.removed) return entryOf(data.topic, data);
  const { topic, key, reason } = data;
  return { topic, key, value: undefined, payload: undefined, expired: reason === "expired" };
}

/** @param {any} data @returns {import("../types.js").Revision} */
export function revisionOf(data) {
  const { text, payload } = data.removed ? {} : contentOf(data);
  const { current: isCurrent = false, conflict_with: conflictWith = [] } = data;
  return { value: text, payload, ...detailsOf(data), isCurrent, conflictWith };
}

/** @param {any} data */
function detailsOf({ id, version, time_ms, publisher, author, lifetime_ms }) {
  return { id, version, time: new Date(time_ms), publisher, author, ttl: lifetime_ms };
}

/** @param {unknown} prefix */
export function prefixOf(prefix = "") {
  if (typeof prefix === "string") return prefix;
  throw new TypeError("a prefix must be a string");
}

/** @param {string} name */
export function segment(name) {
  if (typeof name !== "string" || ["", ".", ".."].includes(name)) {
    throw new TypeError(`${JSON.stringify(name)} can't be the name of a topic, key, or reader`);
  }
  return encodeURIComponent(name);
}

/** @param {string | readonly string[]} patterns */
export function patternsOf(patterns) {
  const list = [patterns].flat();
  if (list.length > 0 && list.every((pattern) => typeof pattern === "string")) return list;
  throw new TypeError("expected a topic's name or pattern, or an array of them");
}

/** @param {string} what @param {number} time */
export function milliseconds(what, time, least = 0) {
  if (typeof time === "number" && time >= least) return time;
  throw new TypeError(`${what} must be a number of milliseconds, at least ${least}`);
}

/** @param {string} what @param {number} time */
export function duration(what, time, least = 0) {
  if (time === Infinity) throw new TypeError(`${what} must be finite`);
  return `${Math.ceil(milliseconds(what, time, least))}ms`;
}

/** A header has one byte per character. @param {string} what @param {string} value */
export function header(what, value) {
  if (typeof value === "string" && /^[!-~]+$/.test(value)) return value;
  if (typeof value !== "string" || !/^\P{Cc}+$/u.test(value) || value !== value.trim()) {
    throw new TypeError(`${what} must be printable text without spaces around it`);
  }
  return String.fromCharCode(...encode(value));
}

/** @typedef {Record<string, string | number | string[] | undefined>} Query */

/** @param {Query} query */
export function search(query) {
  const pairs = Object.entries(query).flatMap(([name, values]) =>
    [values ?? []].flat().map((value) => [name, String(value)]),
  );
  return pairs.length > 0 ? `?${new URLSearchParams(pairs)}` : "";
}
