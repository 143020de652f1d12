// Keeps private keys out of diffs and lists, by the rule of `private_keys.rs` in gossiperd-api.

const KEY_BEGIN = /-----BEGIN [^\n]{0,40}?PRIVATE KEY(?: BLOCK)?-----/;
const KEY_END = /-----END [^\n]{0,40}?PRIVATE KEY(?: BLOCK)?-----/;
/** `openssl pkey -text` repeats a key in such lines, below the heading `Private-Key:`. */
const KEY_DUMP = /^ {4,}[\da-f:]+$/gim;

/**
 * Replaces each PEM private key with a number. Texts that share `numbers` give equal keys the same number.
 * @param {string} text
 * @param {Map<string, number>} [numbers]
 * @returns {string}
 */
export function hidePrivateKeys(text, numbers = new Map()) {
  for (let [shown, rest] = ["", text]; ; ) {
    const end = KEY_END.exec(rest);
    const part = end ? rest.slice(0, end.index + end[0].length) : rest;
    const begin = KEY_BEGIN.exec(part);
    if (!begin && !end) return (shown + rest).replace(/Private-Key:.*/s, (it) => it.replace(KEY_DUMP, "    [hidden]"));
    const start = begin?.index ?? 0;
    const key = part.slice(start);
    if (!numbers.has(key)) numbers.set(key, numbers.size + 1);
    shown += `${part.slice(0, start)}[hidden private key ${numbers.get(key)}]`;
    rest = rest.slice(part.length);
  }
}

/**
 * The first `max` bytes of a binary payload, as a list may show them.
 * @param {Uint8Array} bytes
 * @param {number} max
 * @returns {Uint8Array}
 */
export function bytesWithoutPrivateKeys(bytes, max) {
  // Each byte becomes the character with the same number.
  const text = new TextDecoder("utf-16le").decode(new Uint16Array(bytes));
  return Uint8Array.from(hidePrivateKeys(text).slice(0, max), (char) => char.charCodeAt(0));
}
