// Reads server-sent events over as many connections as it takes.

import { UnavailableError, mayPass } from "./errors.js";
import { EVENTS } from "./nodes.js";
import { isUntrusted } from "./tls.js";

/** @import { Cursor, Event } from "./cursors.js" */
/** @import { Nodes } from "./nodes.js" */

// A node waits ten seconds for a crashed member. The living ones usually answer much sooner.
const CAUGHT_UP = {
  path: "/v1/caught-up",
  query: { timeout: "2s" },
  wait: 2000,
  tolerates: "the node hasn't caught up yet",
};

class Connection {
  #decoder = new TextDecoder();
  #rest = "";
  /** The last block, if it is a comment. That is how a node says why it ends a stream. */
  #comment = "";

  /** @param {string} url @param {ReadableStreamDefaultReader<Uint8Array>} body */
  constructor(url, body) {
    this.url = url;
    this.body = body;
  }

  async read() {
    const { done, value } = await this.body.read();
    if (done) throw new UnavailableError(this.#comment || "the stream has ended");
    const blocks = (this.#rest + this.#decoder.decode(value, { stream: true })).split("\n\n");
    this.#rest = blocks.pop() ?? "";
    for (const block of blocks) this.#comment = block.startsWith(": ") ? block.slice(2) : "";
    return blocks.flatMap(parse);
  }
}

/**
 * Parses an event as a node writes it: with an id, and at most one line of data.
 * @param {string} block @returns {Event[]}
 */
function parse(block) {
  const fields = block.split("\n").map((line) => line.split(/: (.*)/s));
  const { id, event, data } = Object.fromEntries(fields);
  const kind = event ?? (data ? "message" : "position");
  return id ? [{ id, kind, data: data && JSON.parse(data) }] : [];
}

export class Stream {
  hasBegun = false;
  #nodes;
  #cursor;
  #retryFor;
  /** @type {Connection | undefined} */
  #connection;
  #caughtUp = "";
  #failures = 0;
  #failingSince = 0;
  /** @type {Set<string>} */
  #untrusted = new Set();

  /** @param {Nodes} nodes @param {Cursor<unknown>} cursor @param {number} retryFor */
  constructor(nodes, cursor, retryFor) {
    this.#nodes = nodes;
    this.#cursor = cursor;
    this.#retryFor = retryFor;
  }

  /**
   * Returns the next events, or none for a heartbeat. The cursor must be up to date.
   * @param {AbortSignal} signal
   */
  async read(signal) {
    const nodes = this.#nodes;
    for (;;) {
      const url = this.#connection?.url ?? nodes.current;
      try {
        const connection = (this.#connection ??= await this.#connect(url, signal));
        const events = await nodes.attempt(url, nodes.idleTimeout, signal, () => connection.read());
        this.hasBegun ||= events.length > 0;
        // A node that is starting or can't read its disk also answers, but gets no further.
        if (events.some((event) => event.kind !== "position")) this.#failures = 0;
        return events;
      } catch (error) {
        this.close();
        nodes.check(signal);
        this.#fail(url, error);
        await nodes.pause(this.#failures, signal);
      }
    }
  }

  close() {
    // This only fails if the connection is already broken.
    this.#connection?.body.cancel().catch(() => {});
    this.#connection = undefined;
  }

  /** @param {string} url @param {AbortSignal} signal */
  async #connect(url, signal) {
    // The check lasts until a stream opens. A load balancer may fail every second request.
    if (this.#cursor.needsCurrentNode && this.#caughtUp !== url) {
      await this.#nodes.send(url, { ...CAUGHT_UP, signal });
      this.#caughtUp = url;
    }
    const request = { path: "/v1/events", query: this.#cursor.begin(), expects: EVENTS, signal };
    const { body } = await this.#nodes.send(url, request);
    this.#caughtUp = "";
    return new Connection(url, body);
  }

  /** Throws the error if it ends the subscription. @param {string} url @param {unknown} error */
  #fail(url, error) {
    if (!mayPass(error) || !(this.hasBegun || error instanceof UnavailableError)) throw error;
    this.#nodes.avoid(url);
    // Once a stream has worked, it waits for an operator to renew the certificate.
    if (isUntrusted(error) && !this.hasBegun) {
      this.#untrusted.add(url);
      if (this.#untrusted.size === this.#nodes.count) throw error;
    }
    if (this.#failures++ === 0) {
      this.#failingSince = performance.now();
      this.#nodes.warn(`${error.message}; reconnecting`);
      return;
    }
    const isLate = performance.now() - this.#failingSince >= this.#retryFor;
    if (isLate && this.#failures >= this.#nodes.count) throw error;
  }
}
