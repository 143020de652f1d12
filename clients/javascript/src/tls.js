// A `fetch` that trusts a private CA. Node's own takes one only from the environment.

import { decode } from "./encoding.js";

// A variable keeps bundlers from looking for this module when they build for a browser.
const HTTPS = "node:https";
// Node's `fetch` also closes idle connections after this time.
const IDLE_TIMEOUT = 4000;

/** Supports as much of `fetch` as the client uses. It never follows a redirect. */
export class PrivateCa {
  #ca;
  /** @type {any} */
  #agent;

  /** @param {NonNullable<import("../types.js").Options["ca"]>} ca */
  constructor(ca) {
    if (!(/** @type {any} */ (globalThis).process?.versions?.node)) {
      throw new TypeError("ca works only in Node: add the CA to the browser's trust store instead");
    }
    const texts = [ca].flat().map((it) => (ArrayBuffer.isView(it) ? decode(it) : it));
    const certificates = texts
      .join("\n")
      .match(/-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/g);
    if (!certificates)
      throw new TypeError("ca must be the content of a PEM file with certificates");
    this.#ca = certificates;
  }

  /** @param {string} url @param {RequestInit} request @returns {Promise<Response>} */
  async fetch(url, { method, headers, body, signal }) {
    const https = await import(/* webpackIgnore: true */ /* @vite-ignore */ HTTPS);
    this.#agent ??= new https.Agent({ ca: this.#ca, keepAlive: true, timeout: IDLE_TIMEOUT });
    const incoming = await new Promise((resolve, reject) => {
      const options = { method, headers, signal, agent: this.#agent };
      // With a string as the body, Node would encode the headers as UTF-8 once more.
      const bytes = typeof body === "string" ? new TextEncoder().encode(body) : body;
      https.request(url, options, resolve).on("error", reject).end(bytes);
    });
    const { statusCode: status, statusMessage: statusText } = incoming;
    const head = {
      status,
      statusText,
      headers: Object.fromEntries(
        Object.entries(incoming.headers).map(([name, value]) => [name, `${value}`]),
      ),
    };
    if (![204, 205, 304].includes(status)) return new Response(bodyOf(incoming), head);
    incoming.resume();
    return new Response(null, head);
  }

  close() {
    this.#agent?.destroy();
  }
}

/** @param {any} incoming An `IncomingMessage`. */
function bodyOf(incoming) {
  const chunks = incoming[Symbol.asyncIterator]();
  return new ReadableStream({
    async pull(controller) {
      const { done, value } = await chunks.next();
      if (done) controller.close();
      else controller.enqueue(value);
    },
    cancel() {
      incoming.destroy();
    },
  });
}

/**
 * Whether a node's certificate was rejected. Browsers don't tell.
 * @param {any} error @returns {boolean}
 */
export function isUntrusted(error) {
  if (!error) return false;
  return (
    /CERT|^UNABLE_TO_VERIFY_LEAF_SIGNATURE$/.test(error.code ?? "") || isUntrusted(error.cause)
  );
}
