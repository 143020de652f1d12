// Sends one HTTP request, and never follows a redirect. Node.js uses `node:http`, which takes a
// fraction of the CPU time of its `fetch`, and stays on HTTP/1.1. All other runtimes use `fetch`.

// Node's global agents also close idle connections after this time.
const IDLE_TIMEOUT = 5000;
// A response stops reading from its connection while this many bytes wait for the caller.
const BUFFER_BYTES = 64 << 10;
// `fetch` sends these by itself. Firewalls refuse requests without a user agent, and proxies compress.
const USUAL_HEADERS = { "user-agent": "gossiper", "accept-encoding": "gzip" };

/** @typedef {{ get(name: string): string | null | undefined }} HeaderList */

/**
 * @typedef {object} Reply
 * @property {number} status
 * @property {string} statusText
 * @property {HeaderList} headers
 * @property {() => Promise<Uint8Array | undefined>} read Returns the next part of the body, or
 *   nothing at its end.
 */

/**
 * @typedef {object} Call
 * @property {Promise<Reply>} reply It resolves when the headers have arrived.
 * @property {() => void} cancel Ends the request or its response, at any time.
 */

/**
 * @typedef {object} Outgoing
 * @property {string} method
 * @property {string} path The path and the query.
 * @property {Record<string, string>} headers
 * @property {Uint8Array<ArrayBuffer>} [body]
 */

/** Bundlers leave this function alone, unlike an import. @param {string} name */
const builtin = (name) => /** @type {any} */ (globalThis).process.getBuiltinModule(name);

/** Workers, Deno, and Bun imitate `process`, but not the user agent. */
function prefersFetch() {
  if (!globalThis.navigator?.userAgent?.startsWith("Node.js/")) return true;
  // Only its `fetch` tells Next.js that a page reads live data, and so must not be static.
  return Boolean(/** @type {any} */ (globalThis).process.env.NEXT_RUNTIME);
}

/** Sends requests to one URL. */
export class Endpoint {
  #url;
  #usesFetch = prefersFetch();
  /** @type {{ protocol: string, hostname: string, port?: number, path: string } | undefined} */
  #address;

  /** @param {string} url */
  constructor(url) {
    this.#url = url;
  }

  /**
   * @param {Outgoing} request @param {PrivateAgent} [ca] It is used for `https:` URLs.
   * @returns {Call}
   */
  send(request, ca) {
    const agent = this.#url.startsWith("https:") ? ca?.agent : undefined;
    if (this.#usesFetch && !agent) return sendWithFetch(this.#url, request);
    const { protocol, hostname, port, path } = (this.#address ??= addressOf(this.#url));
    const { method, body } = request;
    const headers = { ...USUAL_HEADERS, ...request.headers };
    const options = { protocol, hostname, port, path: path + request.path, method, headers, agent };
    // Mocks replace `request`, and programs replace `globalAgent`, so both are read each time.
    const outgoing = builtin(protocol === "https:" ? "node:https" : "node:http").request(options);
    const reply = new Promise((resolve, reject) => {
      outgoing.on("response", (/** @type {any} */ incoming) => {
        // A refusal can overtake a large body. Node would go on sending that, even after `close()`.
        if (incoming.statusCode >= 300) {
          incoming.on("end", () => outgoing.writableFinished || outgoing.destroy());
        }
        resolve(new NodeReply(incoming));
      });
      outgoing.on("error", reject);
    });
    outgoing.end(body);
    return { reply, cancel: () => outgoing.destroy() };
  }
}

/** The connections that trust a private CA. They use no proxy. */
export class PrivateAgent {
  /** @param {string[]} certificates */
  constructor(certificates) {
    const { Agent } = builtin("node:https");
    this.agent = new Agent({ ca: certificates, keepAlive: true, timeout: IDLE_TIMEOUT });
  }

  close() {
    this.agent.destroy();
  }
}

/** @param {string} url */
function addressOf(url) {
  const { protocol, hostname, port, pathname } = builtin("node:url").urlToHttpOptions(new URL(url));
  return { protocol, hostname, port, path: pathname === "/" ? "" : pathname };
}

/**
 * Each read takes all that has arrived. A stream's async iterator would cost more than the request.
 * @implements {Reply}
 */
class NodeReply {
  #body;
  /** @type {Uint8Array[]} */
  #chunks = [];
  #bytes = 0;
  #hasEnded = false;
  #isClosed = false;
  /** @type {((value?: unknown) => void) | undefined} */
  #wake;

  /** @param {any} incoming An `IncomingMessage`. */
  constructor(incoming) {
    let body = incoming;
    if (incoming.headers["content-encoding"] === "gzip") {
      const decoder = builtin("node:zlib").createGunzip();
      body = builtin("node:stream").pipeline(incoming, decoder, () => {});
    }
    this.#body = body;
    this.status = incoming.statusCode;
    this.statusText = incoming.statusMessage;
    this.headers = { get: (/** @type {string} */ name) => incoming.headers[name] };
    body.on("data", (/** @type {Uint8Array} */ chunk) => {
      this.#chunks.push(chunk);
      this.#bytes += chunk.length;
      if (this.#bytes > BUFFER_BYTES) body.pause();
      this.#wake?.();
    });
    body.on("end", () => {
      this.#hasEnded = true;
      this.#wake?.();
    });
    // The error only says "aborted", and `close` follows it.
    body.on("error", () => {});
    body.on("close", () => {
      this.#isClosed = true;
      this.#wake?.();
    });
  }

  async read() {
    while (this.#chunks.length === 0) {
      if (this.#hasEnded) return undefined;
      if (this.#isClosed) throw new Error("the connection is lost");
      await new Promise((resolve) => (this.#wake = resolve));
    }
    const chunks = this.#chunks;
    if (this.#bytes > BUFFER_BYTES) this.#body.resume();
    [this.#chunks, this.#bytes] = [[], 0];
    return chunks.length === 1 ? chunks[0] : builtin("node:buffer").Buffer.concat(chunks);
  }
}

/** @param {string} url @param {Outgoing} request @returns {Call} */
function sendWithFetch(url, { method, path, headers, body }) {
  const stop = new AbortController();
  const response = fetch(url + path, {
    method,
    headers,
    body,
    signal: stop.signal,
    // Following a redirect can turn a POST into a GET, which would look like a success.
    redirect: "manual",
    // Chromium repeats the preflight of each request that bypasses its cache, and Cloudflare
    // Workers refuse the mode "default" if it is named.
    ...(method === "GET" && { cache: "no-store" }),
  });
  return { reply: response.then(replyOf), cancel: () => stop.abort() };
}

/** @param {Response} response @returns {Reply} */
function replyOf(response) {
  const { status, statusText, headers } = response;
  const reader = response.body?.getReader?.();
  let isRead = false;
  const read = async () => {
    if (reader) return (await reader.read()).value;
    // There is no body, or `fetch` has no streams, as in React Native.
    if (isRead) return undefined;
    isRead = true;
    return new Uint8Array(await response.arrayBuffer());
  };
  return { status, statusText, headers, read };
}
