// A stream of values that leaves a node which is silent, or less current than another.

import { header } from "./encoding.js";
import { RefusedError, UnavailableError } from "./errors.js";
import { ExpiryCheck } from "./expiries.js";
import { EVENTS } from "./nodes.js";
import { Alarm, onAbort } from "./signals.js";
import { WORST, isBetter, isGood, statusOf, statusOfEvent } from "./status.js";
import { Connection, Outage } from "./stream.js";
import { isUntrusted } from "./tls.js";
import { traceOf } from "./warnings.js";

/** @import { Event } from "./cursors.js" */
/** @import { Nodes } from "./nodes.js" */
/** @import { Replica } from "./replica.js" */
/** @import { Status } from "./status.js" */

// Nodes send a heartbeat every second. Together with `SURVEY`, this stays below five seconds.
export const SILENCE = 3000;
// Once one node has answered, the others get this long. It is also the pause between surveys.
const SURVEY = 1000;
// The replica's timers are this exact.
const TICK = 250;
// No node can place this position, so a stream that resumes there has every tombstone.
const NOWHERE = "none";

/** @param {string} kind @param {unknown} [data] @returns {Event} */
const event = (kind, data) => ({ id: "", kind, data });

/** Feeds a replica. The caller must hand it all events before it reads again. */
export class Watch {
  outlastsRefusals = false;
  /** After this time without data, the present node counts as failed. */
  silence = SILENCE;
  /** When that time is over, by `performance.now()`, even if the caller stops reading. */
  freshUntil = -Infinity;
  #wasRefused = false;
  #nodes;
  #replica;
  #expiries;
  #stop = new AbortController();
  #alarm = new Alarm();
  /** @type {Connection | undefined} */
  #connection;
  #status = WORST;
  /** The stream's last status. Before `live`, it can lag. @type {Status | undefined} */
  #reported;
  #isLive = false;
  /** The current stream started at `NOWHERE`. */
  #hasTombstones = false;
  #failed = "";
  /** The node that a search has found. */
  #better = "";
  /** @type {AbortController | undefined} */
  #search;
  #isReading = false;
  /** Returns or throws the result of the last read. @type {(() => Event[]) | undefined} */
  #outcome;

  /** @param {Nodes} nodes @param {Replica} replica */
  constructor(nodes, replica) {
    this.#nodes = nodes;
    this.#replica = replica;
    this.#expiries = new ExpiryCheck(nodes);
    this.outage = new Outage(nodes, Infinity, nodes.report);
  }

  /** Returns within `TICK`. After `close()`, it throws. */
  async read() {
    this.#nodes.check(this.#stop.signal);
    if (!this.#isReading) {
      this.#isReading = true;
      this.#next()
        .then(
          (events) => (this.#outcome = () => events),
          (error) => (this.#outcome = () => raise(error)),
        )
        .then(() => this.#alarm.ring());
    }
    if (!this.#outcome) await this.#alarm.wait(TICK);
    this.#stop.signal.throwIfAborted();
    const outcome = this.#outcome;
    if (!outcome) return [event("tick")];
    this.#outcome = undefined;
    this.#isReading = false;
    // Before `live`, the rest of the values may be waiting, with renewals among them.
    return this.#isLive ? [...outcome(), event("tick")] : outcome();
  }

  close() {
    this.#stop.abort();
    this.disconnect();
    this.#alarm.ring();
  }

  disconnect() {
    this.#connection?.close();
    this.#connection = undefined;
    this.#isLive = false;
    this.#steerSearch();
  }

  /** @returns {Promise<Event[]>} */
  async #next() {
    const [nodes, { signal }, connection] = [this.#nodes, this.#stop, this.#connection];
    if (connection && this.#replica.hasDoubt && !this.#hasTombstones) {
      this.#better ||= connection.url;
      this.#replica.position = NOWHERE;
      this.disconnect();
      return [event("lost")];
    }
    if (connection) {
      const { url } = connection;
      try {
        const events = await nodes.attempt(url, this.silence, signal, () => connection.read());
        const better = this.#isLive && (await this.#expiries.findRenewal(url, events, signal));
        if (better) {
          this.#move(connection, better);
          this.disconnect();
          return [event("lost")];
        }
        this.#observe(events);
        return events.length > 0 ? events : [event("heartbeat")];
      } catch (error) {
        this.disconnect();
        if (!this.#better) this.#fail(url, error);
        return [event("lost")];
      }
    }
    for (;;) {
      if (this.outage.failures > 0) await nodes.pause(this.outage.failures, signal);
      const url = this.#better || (await this.#choose());
      this.#better = "";
      try {
        return [event("connected", await this.#connect(url))];
      } catch (error) {
        this.#fail(url, error);
      }
    }
  }

  /** @param {Connection} connection @param {string} better */
  #move(connection, better) {
    this.#nodes.report(`${connection.url} isn't current; moving to ${better}`);
    this.#nodes.avoid(connection.url);
    this.#better = better;
    connection.close();
  }

  /** @param {Event[]} events */
  #observe(events) {
    this.freshUntil = performance.now() + this.silence;
    for (const { kind, data } of events) {
      if (kind === "status") this.#reported = statusOfEvent(data);
      if (kind !== "live") continue;
      this.#isLive = true;
      this.#failed = "";
      this.outage.end();
    }
    if (this.#isLive && this.#reported) this.#status = this.#reported;
    this.#steerSearch();
  }

  /** @param {string} url @param {unknown} error */
  #fail(url, error) {
    this.#nodes.check(this.#stop.signal);
    this.#failed = url;
    this.#wasRefused &&= this.outage.failures > 0;
    if (!(error instanceof RefusedError)) return this.outage.fail(url, error);
    if (error.status === 400 && this.#replica.position) {
      // The position may come from a cache file, and the stream also works without it.
      this.#replica.position = "";
      return;
    }
    if (!this.outlastsRefusals) return this.outage.fail(url, error);
    const passing = new UnavailableError(`${url}: ${error.message}`);
    // An outage warns only of its first failure. After a revocation, that is the stream's end.
    const isNews = this.outage.failures > 0 && !this.#wasRefused;
    if (isNews) this.#nodes.report(`${passing.message}; reconnecting`);
    this.#wasRefused = true;
    this.outage.fail(url, passing);
  }

  /** @param {string} url */
  async #connect(url) {
    const [nodes, { signal }] = [this.#nodes, this.#stop];
    const { patterns, prefix, position, renewals, away } = this.#replica;
    const opened = await nodes.open(url, {
      path: "/v1/events",
      query: {
        topic: patterns,
        from: "latest",
        heartbeat: "1s",
        status: "true",
        prefix: prefix || undefined,
        renewals: renewals ? undefined : "false",
        resume: ["", NOWHERE].includes(position) ? undefined : `${away}s`,
      },
      // The node then names the keys that have ended, which also counts if it is isolated.
      headers: position ? { "last-event-id": header("a position", position) } : {},
      timeout: nodes.count > 1 ? SILENCE * (1 + this.outage.failures) : Infinity,
      expects: EVENTS,
      signal,
    });
    const { body, headers } = this.outage.unwrap(opened);
    this.#connection = new Connection(url, body);
    this.#hasTombstones = position === NOWHERE;
    if (signal.aborted) this.disconnect();
    this.#reported = undefined;
    this.#status = statusOf(headers);
    this.silence = Math.min(nodes.idleTimeout, SILENCE);
    this.outage.hasBegun = true;
    this.#steerSearch();
    return this.#status;
  }

  async #choose() {
    if (this.#nodes.count === 1) return this.#nodes.current;
    const report = this.outage.fail.bind(this.outage);
    return best(await this.#survey(this.#stop.signal, report))[0];
  }

  /** A search runs while the present node isn't good. */
  #steerSearch() {
    const { state, members } = this.#status;
    const isOnlyNode = this.#nodes.count === 1 && state === "caught_up" && members === 1;
    if (!this.#connection || isGood(this.#status) || isOnlyNode) {
      this.#search?.abort();
      this.#search = undefined;
    } else if (!this.#search) {
      this.#search = new AbortController();
      // It only fails if it is aborted, or the client closes.
      this.#leave(this.#connection, this.#search.signal).catch(() => {});
    }
  }

  /**
   * Ends the connection once there is a better node. A single URL may be a load balancer.
   * @param {Connection} connection @param {AbortSignal} signal
   */
  async #leave(connection, signal) {
    const nodes = this.#nodes;
    this.#failed = "";
    // That usually passes within milliseconds.
    if (this.#status.state === "catching_up") await nodes.sleep(SURVEY, signal);
    for (;;) {
      try {
        const answers = await this.#survey(signal, () => {});
        const [url, status] = best(answers);
        const own = (nodes.count > 1 && answers.get(connection.url)) || WORST;
        if (isBetter(status, own) && isBetter(status, this.#status)) {
          return this.#move(connection, url);
        }
      } catch (error) {
        nodes.check(signal);
        nodes.report(`the search for a better node has failed: ${traceOf(error)}; retrying`);
      }
      await nodes.sleep(SURVEY, signal);
    }
  }

  /**
   * Asks all nodes until one answers. The first good node in the list is the only result.
   * @param {AbortSignal} outer @param {(url: string, error: unknown) => void} onFailure
   */
  async #survey(outer, onFailure) {
    const [nodes, { urls }, stop, news] = [
      this.#nodes,
      this.#nodes,
      new AbortController(),
      new Alarm(),
    ];
    /** @type {Map<string, Status>} */
    const answers = new Map();
    const failed = new Set();
    const ask = async (/** @type {string} */ url) => {
      for (let failures = 1; ; failures++) {
        try {
          const { headers } = await nodes.probes.ask(url, stop.signal);
          return answers.set(url, url === this.#failed ? WORST : statusOf(headers));
        } catch (error) {
          nodes.check(stop.signal);
          // If no node is better, the stream meets this error, too, and reports it.
          if (!(error instanceof UnavailableError) || isUntrusted(error)) {
            return answers.set(url, WORST);
          }
          failed.add(url);
          onFailure(url, error);
        } finally {
          news.ring();
        }
        await nodes.pause(failures, stop.signal);
      }
    };
    for (const url of urls) ask(url).catch(() => {});
    const stopListening = onAbort(outer, () => news.ring());
    try {
      for (let end = Infinity; performance.now() < end;) {
        await news.wait(Math.min(SURVEY, end - performance.now()));
        nodes.check(outer);
        const isOpen = (/** @type {string} */ url) => !answers.has(url) && !failed.has(url);
        const first = urls.find((url) => isOpen(url) || isGood(answers.get(url) ?? WORST));
        if (first && !isOpen(first)) return new Map([...answers].filter(([url]) => url === first));
        if (answers.size > 0) end = first ? Math.min(end, performance.now() + SURVEY) : 0;
      }
      return new Map([...answers].sort(([a], [b]) => urls.indexOf(a) - urls.indexOf(b)));
    } finally {
      stopListening();
      stop.abort();
    }
  }
}

/** @param {Map<string, Status>} answers */
function best(answers) {
  return [...answers].reduce((one, other) => (isBetter(other[1], one[1]) ? other : one));
}

/** @param {unknown} error @returns {never} */
function raise(error) {
  throw error;
}
