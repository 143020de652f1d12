// The files of `gossiperd export` and `import`: JSON Lines, with one key per line.

import { contentOf, encode, isEqual } from "./encoding.js";

/** @import { ImportPlan } from "../types.js" */
/** @typedef {{ key: string, payload: Uint8Array<ArrayBuffer>, ttl: number | undefined }} Item */

const KEY_MAX = 1024;
const VALUE_MAX = 2 ** 20;
const PAYLOADS = ["payload", "value", "payload_base64"];
// `gossiperd keys --json` also prints these.
const IGNORED = "id version time_ms publisher author expires_in_ms topic request".split(" ");
const FIELDS = ["key", "lifetime_ms", ...PAYLOADS, ...IGNORED];
const CTRL_Z = "\x1a";
const LONE_SURROGATE = /\p{Cs}/u;

/** @param {any[]} entries As a node lists them. */
export function exportOf(entries) {
  const lineOf = (/** @type {any} */ { key, payload, payload_base64, lifetime_ms }) =>
    `${JSON.stringify({ key, payload, payload_base64, lifetime_ms })}\n`;
  return entries.map(lineOf).join("");
}

/**
 * Checks the whole file. A `TypeError` names the line.
 * @param {string | Uint8Array} content @param {string} prefix
 */
export function parse(content, prefix) {
  let text = (typeof content === "string" ? content : decode(encode(content))).trimEnd();
  if (text.endsWith(CTRL_Z)) text = text.slice(0, -1).trimEnd();
  const isArray = text.trimStart().startsWith("[");
  if (isArray && !text.endsWith("]")) throw at(text, text.length, "the array doesn't end");
  /** @type {Map<string, Item>} */
  const items = new Map();
  const filler = isArray ? /[\s,]/ : /\s/;
  for (let start = isArray ? text.indexOf("[") + 1 : 0; start < text.length - +isArray;) {
    if (filler.test(text[start])) {
      start++;
      continue;
    }
    try {
      const { end, fields } = scan(text, start);
      const data = JSON.parse(text.slice(start, end));
      if (Object.keys(data).length < fields) throw new Error("a field comes twice");
      const item = itemOf(data, prefix);
      if (items.has(item.key)) throw new Error(`the key ${JSON.stringify(item.key)} comes twice`);
      items.set(item.key, item);
      start = end;
    } catch (/** @type {any} */ error) {
      const { name, message } = error;
      throw at(text, start, name === "SyntaxError" ? `it isn't valid JSON: ${message}` : message);
    }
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

/** @param {Uint8Array} bytes */
function decode(bytes) {
  let encoding = "utf-8";
  if (bytes[0] === 0xff || bytes[1] === 0) encoding = "utf-16le";
  if (bytes[0] === 0xfe || bytes[0] === 0) encoding = "utf-16be";
  try {
    return new TextDecoder(encoding, { fatal: true }).decode(bytes);
  } catch {
    const text = new TextDecoder(encoding).decode(bytes);
    throw at(text, text.indexOf("\ufffd"), "it isn't UTF-8: save the file as UTF-8");
  }
}

/** Finds the end of an object, and counts its fields. @param {string} text @param {number} start */
function scan(text, start) {
  if (text[start] !== "{") throw new Error('expected an object such as {"key":"a","payload":"b"}');
  let [depth, fields, isQuoted] = [0, 0, false];
  for (let index = start; index < text.length; index++) {
    const char = text[index];
    if (char === '"') isQuoted = !isQuoted;
    else if (isQuoted) index += char === "\\" ? 1 : 0;
    else if (char === ":" && depth === 1) fields++;
    else if (char === "{") depth++;
    else if (char === "}" && --depth === 0) return { end: index + 1, fields };
  }
  throw new SyntaxError("the object doesn't end");
}

/** @param {any} data @param {string} prefix @returns {Item} */
function itemOf(data, prefix) {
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
    return contentOf({ payload_base64: text.replaceAll("-", "+").replaceAll("_", "/") }).payload;
  } catch {
    throw new Error("payload_base64 isn't base64");
  }
}

/** @param {string} text @param {number} offset @param {string} problem */
function at(text, offset, problem) {
  return new TypeError(`line ${text.slice(0, offset).split(/\r\n?|\n/).length}: ${problem}`);
}
