// Texts and bytes.

const [encoder, decoder] = [new TextEncoder(), new TextDecoder()];

/** @param {string} text */
export const encode = (text) => encoder.encode(text);

/** @param {Uint8Array} bytes */
export const decode = (bytes) => decoder.decode(bytes);

/** @param {unknown} error */
export const messageOf = (error) => (error instanceof Error ? error.message : String(error));
