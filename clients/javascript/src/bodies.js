// Reads the body of a response, whichever `fetch` has made it.

/**
 * @typedef {object} BodyReader
 * @property {() => Promise<ReadableStreamReadResult<Uint8Array>>} read
 * @property {() => Promise<void>} cancel
 */

/**
 * Returns nothing if there is no body, or if `fetch` has no streams, as in React Native.
 * @param {Response} response @param {AbortController} request It aborts the response's request.
 * @returns {BodyReader | undefined}
 */
export function readerOf(response, request) {
  /** @type {any} */
  const body = response.body;
  if (body?.getReader) return body.getReader();
  // node-fetch has a Node stream. In version 2, destroying that stream leaves the connection open.
  const chunks = body?.[Symbol.asyncIterator]?.();
  return chunks && { read: () => chunks.next(), cancel: async () => request.abort() };
}
