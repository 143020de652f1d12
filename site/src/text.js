// Texts and bytes.

import { LINE_CHARS_MAX } from "./limits.js";

const [encoder, decoder] = [new TextEncoder(), new TextDecoder()];

/** @param {string} text */
export const encode = (text) => encoder.encode(text);

/** @param {Uint8Array} bytes */
export const decode = (bytes) => decoder.decode(bytes);

/** @param {string} text */
export const cut = (text) => (text.length > LINE_CHARS_MAX ? `${text.slice(0, LINE_CHARS_MAX)}…` : text);

/** @param {unknown} error */
export const messageOf = (error) => (error instanceof Error ? error.message : String(error));
