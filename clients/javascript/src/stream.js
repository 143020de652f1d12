// Reads server-sent events over as many connections as it takes.

import { GossiperError, UnavailableError, mayPass } from "./errors.js";
import { Parser } from "./events.js";
import { EVENTS } from "./nodes.js";
import { Miss } from "./retries.js";
import { PATIENCE, settlesWithin } from "./search.js";
import { statusOf, statusOfEvent } from "./status.js";
import { isUntrusted } from "./tls.js";

/** @import { MessageCursor } from "./cursors.js" */
/** @import { Answer, Nodes } from "./nodes.js" */

// From this `idleTimeout` on, the nodes' own heartbeat of 15 seconds is frequent enough.
const PATIENT = 35_000;
// A load balancer may choose an isolated node again. That node gets this long to send messages.
const SHORTEST_STAY = 500;

export class Connection {
  #parser = new Parser();
  #heardAt = performance.now();
  openedAt = performance.now();

  /** @param {string} url @param {import("./nodes.js").EventBody} body */
  constructor(url, body) {
    this.url = url;
    this.body = body;
  }

  /** The time since the last data. */
  get silence() {
    return performance.now() - this.#heardAt;
  }

  async read() {
    const chunk = await this.body.read();
    this.#heardAt = performance.now();
    if (!chunk) throw new UnavailableError(this.#parser.comment || "the stream has ended");
    return this.#parser.feed(chunk);
  }

  close() {
    this.body.cancel();
  }
}

/** Counts the failures of a stream since it last worked, and decides which ones end it. */
export class Outage {
  /** Whether the stream has ever worked. */
  hasBegun = false;
  /** Whether the stream waits for a valid certificate even before it has ever worked. */
  outlastsDistrust = false;
  failures = 0;
  /** @type {Error | undefined} */
  error;
  #nodes;
  #retryFor;
  #warn;
  #since = 0;
  #awaitsToken = false;
  /** @type {Set<string>} */
  #failed = new Set();
  /** @type {Set<string>} */
  #untrusted = new Set();
  /** The URLs whose last answer in this outage was a page. @type {Set<string>} */
  #pages = new Set();

  /** @param {Nodes} nodes @param {number} retryFor @param {(warning: string) => void} warn */
  constructor(nodes, retryFor, warn) {
    this.#nodes = nodes;
    this.#retryFor = retryFor;
    this.#warn = warn;
  }

  get isTotal() {
    return this.#failed.size === this.#nodes.count;
  }

  end() {
    this.failures = 0;
    this.error = undefined;
    this.#awaitsToken = false;
    this.#failed.clear();
    this.#pages.clear();
  }

  /**
   * Returns the answer of an attempt, or throws its error for the caller to `fail` with.
   * @param {Answer | Miss} outcome
   */
  unwrap(outcome) {
    if (!(outcome instanceof Miss)) return outcome;
    if (outcome.cause === "page") this.#pages.add(outcome.url);
    else if (outcome.cause === "final") this.#pages.delete(outcome.url);
    throw outcome.error;
  }

  /** Throws the error if it ends the subscription. @param {string} url @param {unknown} error */
  fail(url, error) {
    if (!(error instanceof GossiperError)) throw error;
    if (!(error instanceof UnavailableError)) {
      const hasOtherUrl = this.#pages.has(url) && this.#pages.size < this.#nodes.count;
      const mayEnd = mayPass(error) || this.#nodes.awaitsToken(error);
      if (!(hasOtherUrl || (this.hasBegun && mayEnd))) throw error;
    }
    this.#nodes.avoid(url);
    // Once a stream has worked, it waits for an operator to renew the certificate.
    if (isUntrusted(error) && !this.hasBegun && !this.outlastsDistrust) {
      this.#untrusted.add(url);
      if (this.#untrusted.size === this.#nodes.count) throw error;
    }
    this.error = error;
    this.#failed.add(url);
    if (this.#nodes.awaitsToken(error) && !this.#awaitsToken) {
      this.#awaitsToken = true;
      this.#warn(`${url}: ${error.message}; waiting for a new token in tokenFile`);
    }
    if (this.failures++ === 0) {
      this.#since = performance.now();
      this.#warn(`${error.message}; reconnecting`);
      return;
    }
    const isLate = performance.now() - this.#since >= this.#retryFor;
    if (isLate && this.failures >= this.#nodes.count) throw error;
  }
}

/**
 * A stream of messages. It leaves an isolated node as soon as another has caught up. A single URL
 * may be a load balancer, so the stream connects again if a healthy node answers there.
 */
export class Stream {
  #nodes;
  #cursor;
  #outage;
  #isIsolated = false;
  /** The warnings since the stream was last at a node that wasn't isolated. @type {Set<string>} */
  #warned = new Set();
  /** @type {Connection | undefined} */
  #connection;

  /** @param {Nodes} nodes @param {MessageCursor} cursor @param {number} retryFor */
  constructor(nodes, cursor, retryFor) {
    this.#nodes = nodes;
    this.#cursor = cursor;
    this.#outage = new Outage(nodes, retryFor, nodes.warn);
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
        const reading = this.#read(connection, signal);
        if (this.#isIsolated && (await this.#leavesBefore(connection, reading))) {
          // The next node sends what is still unread.
          this.close();
          await reading.catch(() => {});
          continue;
        }
        const events = await reading;
        this.#outage.hasBegun ||= events.length > 0;
        // A node that is starting or can't read its disk also answers, but gets no further.
        if (events.some((event) => event.kind !== "position")) this.#outage.end();
        return events;
      } catch (error) {
        this.close();
        nodes.check(signal);
        this.#outage.fail(url, error);
        await nodes.pause(this.#outage.failures, signal);
      }
    }
  }

  close() {
    this.#connection?.close();
    this.#connection = undefined;
  }

  /** @param {Connection} connection @param {AbortSignal} signal */
  async #read(connection, signal) {
    const [nodes, { url, silence }] = [this.#nodes, connection];
    const read = () => connection.read();
    // Heartbeats pile up between reads, so the time of an acknowledgement counts, too.
    const events = await nodes.attempt(url, nodes.idleTimeout, signal, read, silence);
    for (const { kind, data } of events) {
      if (kind === "status") this.#observe(statusOfEvent(data));
    }
    return events.filter(({ kind }) => kind !== "status");
  }

  /** @param {Connection} connection @param {Promise<unknown>} reading */
  async #leavesBefore(connection, reading) {
    const ended = reading.catch(() => {});
    while (!(await this.#leaves(connection))) {
      if (await settlesWithin(PATIENCE, ended)) return false;
    }
    return true;
  }

  /** @param {Connection} connection */
  async #leaves({ url, openedAt }) {
    if (!(await this.#nodes.leave(url))) {
      this.#warnOnce(`${url} is isolated, so messages may be late`);
      return false;
    }
    if (this.#nodes.count === 1) {
      if (performance.now() < openedAt + SHORTEST_STAY) return false;
      this.#warnOnce(`${url} has led to an isolated node; reconnecting`);
    }
    return true;
  }

  /** @param {string} warning */
  #warnOnce(warning) {
    if (!this.#isIsolated || this.#warned.has(warning)) return;
    this.#warned.add(warning);
    this.#nodes.warn(warning);
  }

  /** @param {import("./status.js").Status} status */
  #observe({ state }) {
    this.#isIsolated = state === "isolated";
    if (!this.#isIsolated) this.#warned.clear();
  }

  /** @param {string} url @param {AbortSignal} signal */
  async #connect(url, signal) {
    const { idleTimeout } = this.#nodes;
    const heartbeat = `${Math.max(Math.floor(idleTimeout / 3000), 1)}s`;
    const query = {
      ...this.#cursor.begin(),
      ...(idleTimeout < PATIENT && { heartbeat }),
      status: "true",
    };
    const request = { path: "/v1/events", query, expects: EVENTS, signal };
    const outcome = await this.#nodes.open(url, request);
    const { body, headers } = this.#outage.unwrap(outcome);
    this.#observe(statusOf(headers));
    return new Connection(url, body);
  }
}
