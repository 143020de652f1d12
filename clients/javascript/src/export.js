// The files of `gossiperd export` and `import`: JSON Lines, with one key per line.

import { contentOf, encode, isEqual, textOf } from "./encoding.js";

/** @import { ImportPlan } from "../types.js" */
/** @typedef {{ key: string, payload: Uint8Array<ArrayBuffer>, ttl: number | undefined }} Item */

const KEY_MAX = 1024;
const VALUE_MAX = 2 ** 20;
const PAYLOADS = ["payload", "value", "payload_base64"];
// `gossiperd keys --json` also prints these.
const IGNORED = "id version time_ms publisher author expires_in_ms topic request".split(" ");
const FIELDS = ["key", "lifetime_ms", ...PAYLOADS, ...IGNORED];
const LONE_SURROGATE = /\p{Cs}/u;

/** @param {any[]} entries As a node lists them. */
export function exportOf(entries) {
  const lineOf = (/** @type {any} */ { key, payload, payload_base64, lifetime_ms }) =>
    `${JSON.stringify({ key, payload, payload_base64, lifetime_ms })}\n`;
  return entries.map(lineOf).join("");
}

/**
 * Checks the whole file. A `TypeError` names the line, or the item of an array.
 * @param {string | Uint8Array} content @param {string} prefix
 */
export function parse(content, prefix) {
  const text = typeof content === "string" ? content : textOf(encode(content));
  const isArray = text.trimStart().startsWith("[");
  /** @type {any[]} */
  const parts = isArray ? at("the array", () => JSON.parse(text.trim())) : text.split(/\r\n?|\n/);
  /** @type {Map<string, Item>} */
  const items = new Map();
  for (const [index, part] of parts.entries()) {
    if (!isArray && !part.trim()) continue;
    at(`${isArray ? "item" : "line"} ${index + 1}`, () => {
      const item = itemOf(isArray ? part : JSON.parse(part.trim()), prefix);
      if (items.has(item.key)) throw new Error(`the key ${JSON.stringify(item.key)} comes twice`);
      items.set(item.key, item);
    });
  }
  return [...items.values()];
}

/** @param {Item[]} items @param {any[]} entries @param {boolean} prune @returns {ImportPlan} */
export function planOf(items, entries, prune) {
  if (prune && items.length === 0) {
    throw new TypeError("the file has no keys, so prune would remove all");
  }
  const present = new Map(entries.map((data) => [data.key, data]));
  /** @type {ImportPlan} */
  const plan = { added: [], changed: [], removed: [], unchanged: [] };
  for (const { key, payload, ttl } of items) {
    const old = present.get(key);
    present.delete(key);
    if (!old) plan.added.push(key);
    else if (ttl || old.lifetime_ms || !isEqual(contentOf(old).payload, payload)) {
      plan.changed.push(key);
    } else plan.unchanged.push(key);
  }
  return { ...plan, removed: prune ? [...present.keys()] : [] };
}

/** @param {any} data @param {string} prefix @returns {Item} */
function itemOf(data, prefix) {
  if (typeof data !== "object" || data === null || Array.isArray(data)) {
    throw new Error('expected an object such as {"key":"a","payload":"b"}');
  }
  const unknown = Object.keys(data).find((name) => !FIELDS.includes(name));
  if (unknown === "flags") {
    // Without the field, the base64 in "value" would pass for text.
    throw new Error(
      'unknown field "flags": Consul exports its values as base64, so convert them with ' +
        `jq -c '.[] | select(.key | endswith("/") | not) | {key, payload_base64: .value}'`,
    );
  }
  if (unknown !== undefined) {
    throw new Error(`unknown field "${unknown}": expected key, payload, or lifetime_ms`);
  }
  const [key, ttl] = [data.key, data.lifetime_ms ?? undefined];
  const isText = typeof key === "string" && !key.includes("\0") && !LONE_SURROGATE.test(key);
  if (!isText || !key || encode(key).length > KEY_MAX) {
    throw new Error(`key must be a string of 1 to ${KEY_MAX} bytes, without NUL`);
  }
  if (!key.startsWith(prefix)) {
    throw new Error(`the key ${JSON.stringify(key)} doesn't begin with ${JSON.stringify(prefix)}`);
  }
  if (ttl !== undefined && !(Number.isSafeInteger(ttl) && ttl > 0)) {
    throw new Error("lifetime_ms must be a whole number, at least 1");
  }
  const payload = payloadOf(data);
  if (payload.length > VALUE_MAX) throw new Error("the value is larger than 1 MiB");
  return { key, payload, ttl };
}

/** @param {any} data */
function payloadOf(data) {
  const [name, second] = PAYLOADS.filter((name) => name in data);
  if (!name || second) throw new Error("expected either payload or payload_base64");
  const text = data[name];
  if (typeof text !== "string") throw new Error(`${name} must be a string: put it in quotes`);
  if (LONE_SURROGATE.test(text)) throw new Error(`${name} has half of a surrogate pair`);
  if (name !== "payload_base64") return encode(text);
  try {
    return Uint8Array.fromBase64(text.replaceAll("-", "+").replaceAll("_", "/"));
  } catch {
    throw new Error("payload_base64 isn't base64");
  }
}

/**
 * Names the place in the file if `read` throws.
 * @template T @param {string} place @param {() => T} read
 */
function at(place, read) {
  try {
    return read();
  } catch (/** @type {any} */ error) {
    const kind = error.name === "SyntaxError" ? "it isn't valid JSON: " : "";
    throw new TypeError(`${place}: ${kind}${error.message}`, { cause: error });
  }
}
