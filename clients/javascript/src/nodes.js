// Sends requests to one node until it fails or is isolated, and then to another.

import { KNOWN_FOR, REFUSED, choose } from "./choice.js";
import { Credentials } from "./credentials.js";
import { addDoubt } from "./doubt.js";
import { decode, milliseconds, search } from "./encoding.js";
import { GossiperError, RefusedError, UnavailableError, isDenial } from "./errors.js";
import { describe, errorOf, isSuccess, missOf } from "./failures.js";
import { Probes } from "./probes.js";
import { Miss, leavesDoubt, nextStep, partsMax } from "./retries.js";
import { STRANDED_FOR, Search } from "./search.js";
import { TIMER_MAX, onAbort } from "./signals.js";
import { statusOf } from "./status.js";
import { isUntrusted } from "./tls.js";
import { Endpoint } from "./transport.js";
import { Turns } from "./turns.js";
import { Vigil } from "./vigil.js";
import { neverFailing, traceOf } from "./warnings.js";

export const EVENTS = "text/event-stream";
export const BYTES = "application/octet-stream";
const JSON_TYPE = "application/json";
// The first and the longest pause between attempts. Both are guesses.
const PAUSE_MIN = 50;
const PAUSE_MAX = 2000;
// If the time is up before an attempt begins, this is enough to read what has arrived.
const LAST_LOOK = 500;
// How many streams connect to one node at a time. Hundreds of TLS handshakes would all time out.
const OPENINGS_MAX = 32;
// A turn ends after this time, so that a hung node behind a load balancer can't take all turns.
const OPENING_TURN = 1000;
const MEMBERS = { path: "/v1/members", field: "members" };

/** @import { Exchange } from "./failures.js" */
/** @import { Call, HeaderList, Reply } from "./transport.js" */

/** @typedef {{ close(): Promise<void> }} Closable */
/** @typedef {{ status: number, body: any, headers: HeaderList }} Answer */
/** @typedef {Pick<Reply, "read"> & Pick<Call, "cancel">} EventBody */
/** @typedef {{ cancel?: () => void }} Work `cancel` is called if the work is given up. */

/**
 * @typedef {object} Request
 * @property {string} path
 * @property {string} [method]
 * @property {import("./encoding.js").Query} [query]
 * @property {Uint8Array<ArrayBuffer>} [body]
 * @property {Record<string, string>} [headers]
 * @property {string} [expects] The content type of the answer, or "" for no content.
 * @property {string} [field] A field that a node's JSON answer always has.
 * @property {string} [tolerates] The code of an error that counts as an answer without a body.
 * @property {number} [wait] How long the node may hold its answer back on purpose.
 * @property {(body: any) => void} [check] Throws if another node may have a better JSON answer.
 * @property {AbortSignal} [signal]
 * @property {boolean} [retry]
 * @property {number} [retryFor]
 * @property {number} [timeout] A limit for the whole of one attempt, if it is below the client's
 *   limit for silence.
 * @property {number} [partsMax] For how many parts of a large body the attempt gets another timeout.
 * @property {number} [workMax] How long the node may work on the request, provided that it answers
 *   probes meanwhile.
 * @property {boolean} [isIdempotent] The write has no idempotency key, but a second copy would
 *   change nothing.
 */

export class Nodes {
  /** Asks nodes for their status, so that views can choose the most current node. */
  probes = new Probes((url, signal) => this.#askForStatus(url, signal));
  #urls;
  #credentials;
  /** @type {Record<string, Endpoint>} */
  #endpoints = {};
  /** Each function gives up some work that is under way. @type {Set<() => void>} */
  #running = new Set();
  /** The nodes whose last answer has said so. @type {Set<string>} */
  #isolated = new Set();
  /** Until when each node's last answer is recent, unless it has failed since. @type {Map<string, number>} */
  #knownUntil = new Map();
  /** Until when callers don't wait for a search, by URL. @type {Map<string, number>} */
  #stranded = new Map();
  /** The last search for a better node, by the isolated node's URL. @type {Map<string, Search>} */
  #searches = new Map();
  #isClosed = false;
  #turns;
  /** For writes that wait for other nodes, so that they can't hold up the other requests. */
  #slowTurns;
  /** Why each node has failed, since the last answer of any node. @type {Map<string, string>} */
  #failures = new Map();
  /** The turns for opening a stream, by URL. @type {Record<string, Turns>} */
  #openings = {};

  /**
   * @param {(string | URL)[]} urls @param {import("../types.js").Options} options
   * @param {(warning: string) => void} warn
   */
  constructor(urls, options, warn) {
    if (urls.length === 0) throw new TypeError("expected at least one URL");
    this.#urls = [...new Set(urls.map(baseOf))];
    this.#credentials = new Credentials(options);
    this.timeout = milliseconds("timeout", options.timeout ?? 10_000, 1);
    this.retryFor = milliseconds("retryFor", options.retryFor ?? 30_000);
    this.idleTimeout = milliseconds("idleTimeout", options.idleTimeout ?? 35_000, 1);
    this.warn = warn;
    /** Warns from a background task, which must go on even if `onWarning` throws. */
    this.report = neverFailing(warn);
    const maxRequests = options.maxRequests ?? 32;
    if (!(maxRequests >= 1 && Math.floor(maxRequests) === maxRequests)) {
      throw new TypeError("maxRequests must be a positive integer");
    }
    this.#turns = new Turns(maxRequests);
    this.#slowTurns = new Turns(maxRequests);
    for (const url of this.#urls) {
      this.#openings[url] = new Turns(OPENINGS_MAX);
      this.#endpoints[url] = new Endpoint(url);
    }
    if (options.ca !== undefined || options.caFile !== undefined) {
      for (const url of this.#urls.filter((url) => url.startsWith("http:"))) {
        warn(`${url} doesn't use TLS, although ca is set: write https://`);
      }
    }
  }

  get current() {
    return this.#urls[0];
  }

  get urls() {
    return this.#urls;
  }

  get isClosed() {
    return this.#isClosed;
  }

  get count() {
    return this.#urls.length;
  }

  /** @param {string} url */
  avoid(url) {
    this.#knownUntil.delete(url);
    this.#urls = [...this.#urls.filter((other) => other !== url), url];
  }

  /**
   * Looks for a replacement of an isolated node. Returns whether the client has moved.
   * A single URL may be a load balancer, so there it returns whether to connect again.
   * @param {string} url
   */
  async leave(url) {
    const search = this.#search(url);
    if (performance.now() >= (this.#stranded.get(url) ?? 0)) await search.waited;
    return search.hasFound && (this.current !== url || this.count === 1);
  }

  /** @param {string} url @param {Request} request */
  #shouldLeave(url, request) {
    return this.#isolated.has(url) && mayMove(request);
  }

  /**
   * Whether a write lacks a recent word on its node, and has a choice or only one try.
   * @param {Request} request
   */
  #mustAsk(request) {
    const hasChoice = this.count > 1 && (request.method ?? "GET") !== "GET" && mayMove(request);
    if (mayRepeat(request) && !hasChoice) return false;
    // After a vain search, writes don't wait for the silent nodes again.
    const times = [this.#knownUntil, this.#stranded].map((it) => it.get(this.current) ?? 0);
    return performance.now() >= Math.max(...times);
  }

  /**
   * Moves to the best node that answers, and returns a miss if none does. A node can answer and
   * still fail the write, so the nodes that were `tried` skip a turn.
   * @param {Request} request @param {Set<string>} tried
   */
  async #askFirst({ signal, timeout = Infinity }, tried) {
    const untried = this.#urls.filter((url) => !tried.has(url));
    const urls = untried.length > 0 ? untried : this.#urls;
    const [first, stop] = [this.current, new AbortController()];
    const stopListening = onAbort(signal, () => stop.abort());
    let failure = new UnavailableError(`no answer for ${timeout} ms`);
    const ask = async (/** @type {string} */ url) => {
      try {
        return statusOf((await this.probes.ask(url, stop.signal)).headers);
      } catch (error) {
        // If no node is better, the write meets this error, too, and reports it.
        if (!(error instanceof UnavailableError) || isUntrusted(error)) return REFUSED;
        // Other callers share the probe's error.
        failure = new UnavailableError(error.message, { cause: error });
        return undefined;
      }
    };
    const choice = await choose(urls, ask, timeout < this.timeout ? timeout : Infinity);
    stopListening();
    stop.abort();
    this.check(signal);
    if (!choice) {
      tried.clear();
      return new Miss(first, "unavailable", failure);
    }
    const { url, isCurrent } = choice;
    if (this.#isolated.has(first)) this.#move(first, url);
    this.#urls = [url, ...this.#urls.filter((it) => it !== url)];
    if (!isCurrent && this.#isolated.has(url)) this.#strand(url);
  }

  /**
   * Callers take any error for a node's failure, so only this warning shows an unexpected one.
   * @param {string} url @param {AbortSignal} signal
   */
  async #askForStatus(url, signal) {
    try {
      return await this.send(url, { ...MEMBERS, signal });
    } catch (error) {
      const isExpected = error instanceof GossiperError || signal.aborted;
      if (!isExpected) this.report(`can't ask ${url} for its status: ${traceOf(error)}`);
      throw error;
    }
  }

  /** @param {string} url */
  #strand(url) {
    this.#stranded.set(url, performance.now() + STRANDED_FOR);
  }

  /** Starts a search, unless there is a recent one. @param {string} url */
  #search(url) {
    let search = this.#searches.get(url);
    if (!search || search.isOutdated) {
      const others = this.#urls.filter((other) => other !== url || this.count === 1);
      const strand = () => this.#strand(url);
      search = new Search(others, this.probes, (better) => this.#move(url, better), strand);
      this.#searches.set(url, search);
    }
    return search;
  }

  /** @param {string} url @param {string} better */
  #move(url, better) {
    this.#stranded.delete(url);
    if (this.current !== url || better === url) return;
    this.#urls = [better, ...this.#urls.filter((it) => it !== url && it !== better), url];
    this.report(`${url} is isolated; moving to ${better}`);
  }

  /** @param {string} url @param {HeaderList} headers */
  #observe(url, headers) {
    this.#knownUntil.set(url, performance.now() + KNOWN_FOR);
    if (this.count > 1 && statusOf(headers).state === "isolated") {
      this.#isolated.add(url);
    } else {
      this.#isolated.delete(url);
      this.#stranded.delete(url);
    }
  }

  close() {
    this.#isClosed = true;
    for (const abort of this.#running) abort();
    this.#credentials.close();
  }

  /** Retries until the time is up, and at least once per node. @param {Request} request */
  async request(request) {
    /** @type {Miss[]} */
    const misses = [];
    try {
      return await this.#retry(request, misses);
    } catch (error) {
      if (leavesDoubt(misses)) addDoubt(error, request.signal);
      throw error;
    }
  }

  /**
   * Carries out the steps that `nextStep` chooses, and adds each miss to `misses`.
   * @param {Request} request @param {Miss[]} misses
   */
  async #retry(request, misses) {
    const start = performance.now();
    const end = start + (request.retryFor ?? this.retryFor);
    const turns = request.wait || request.workMax ? this.#slowTurns : this.#turns;
    const mayRetry = request.retry !== false;
    const policy = { urlCount: this.count, mayRetry, mayRepeat: mayRepeat(request) };
    const tried = new Set();
    // A node that has answered a write has the last word on it.
    let mayAskAgain = (request.method ?? "GET") === "GET";
    for (;;) {
      const mustWait = turns.isFull;
      const { url, outcome } = await turns.run(request.signal, async () => {
        if (mustWait && performance.now() >= Math.max(end, start + this.timeout)) {
          this.#checkOutage();
        }
        return this.#chooseAndSend({ ...request, partsMax: partsMax(policy, misses) }, tried);
      });
      if (mayAskAgain && (await this.#leaveAfter(request, url, outcome))) {
        mayAskAgain = false;
        continue;
      }
      if (!(outcome instanceof Miss)) return outcome;
      misses.push(outcome);
      const step = nextStep(policy, misses, performance.now() >= end);
      if (step.action === "fail") throw step.error;
      if (step.action === "pause") await this.pause(misses.length, request.signal);
    }
  }

  /** Makes one attempt at the best node. @param {Request} request @param {Set<string>} tried */
  async #chooseAndSend(request, tried) {
    const miss = this.#mustAsk(request) && (await this.#askFirst(request, tried));
    if (miss) return { url: miss.url, outcome: miss };
    if (this.#shouldLeave(this.current, request)) await this.leave(this.current);
    const url = this.current;
    tried.add(url);
    return { url, outcome: await this.trySend(url, request) };
  }

  /**
   * Leaves an isolated node that has answered. Returns whether the client has moved.
   * @param {Request} request @param {string} url @param {Answer | Miss} outcome
   */
  async #leaveAfter(request, url, outcome) {
    if (outcome instanceof Miss) {
      // An isolated node can also be wrong about a missing key.
      const isRefusal = outcome.cause === "final" && outcome.error instanceof RefusedError;
      if (!isRefusal) return false;
    }
    return this.#shouldLeave(url, request) && this.leave(url);
  }

  /**
   * Whether the error is a refusal that a new token in the token file can end.
   * @param {unknown} error @returns {error is RefusedError}
   */
  awaitsToken(error) {
    return isDenial(error) && this.#credentials.canGetNewToken;
  }

  /** While all nodes hang, a long queue would otherwise take one timeout per turn. */
  #checkOutage() {
    const failures = [...this.#failures.values()];
    if (failures.length === this.count) throw new UnavailableError(failures.at(-1));
  }

  /**
   * Waits for a turn, and makes one attempt to open an event stream. The caller must cancel its body.
   * @param {string} url @param {Request} request
   */
  async open(url, request) {
    const { answer } = await this.#openings[url].run(request.signal, async () => {
      const answer = this.trySend(url, request);
      const ended = answer.catch(() => {});
      await this.#within(OPENING_TURN, undefined, () => ended).catch(() => {});
      // A bare promise would be awaited, and so keep the turn.
      return { answer };
    });
    return answer;
  }

  /**
   * Like `trySend`, for callers that need only the error of a miss.
   * @param {string} url @param {Request} request
   */
  async send(url, request) {
    const outcome = await this.trySend(url, request);
    if (outcome instanceof Miss) throw outcome.error;
    return outcome;
  }

  /**
   * Makes one attempt, and repeats it after a refusal if the token or the CA has changed in its
   * file. The caller must cancel the body of an event stream.
   * @param {string} url @param {Request} request
   * @returns {Promise<Answer | Miss>}
   */
  async trySend(url, request) {
    const credentials = this.#credentials;
    if (!credentials.isLoaded) await credentials.load();
    const { revision } = credentials;
    const outcome = await this.#sendOnce(url, request);
    if (outcome instanceof Miss && (isDenial(outcome.error) || isUntrusted(outcome.error))) {
      await credentials.load();
      if (credentials.revision !== revision) return this.#sendOnce(url, request);
    }
    return outcome;
  }

  /** @param {string} url @param {Request} request @returns {Promise<Answer | Miss>} */
  async #sendOnce(url, request) {
    const { path, method = "GET", query, body, headers, expects, wait = 0 } = request;
    const timeout = Math.min(this.timeout, request.timeout ?? Infinity);
    const vigil = new Vigil(
      timeout,
      body?.length ?? 0,
      request.partsMax ?? 0,
      request.workMax ?? 0,
    );
    const silence = timeout < this.timeout ? undefined : vigil.silence;
    // A proxy that compresses a stream can hold events back. Browsers drop this header.
    const encoding = expects === EVENTS ? { "accept-encoding": "identity" } : undefined;
    /** @type {Exchange} */
    const seen = { isWrite: false, isPage: false };
    const exchange = async (/** @type {Work} */ work) => {
      seen.isWrite = method !== "GET";
      const call = this.#call(url, {
        method,
        path: query ? path + search(query) : path,
        headers: { ...this.#credentials.headers, ...encoding, ...headers },
        body,
      });
      work.cancel = call.cancel;
      let answer = call.reply;
      if (vigil.isLong) {
        const others = this.#urls.filter((it) => it !== url).map((it) => this.#probeOf(it));
        answer = vigil.wait(answer, this.#probeOf(url), others);
      }
      seen.response = await answer;
      return this.#read(url, request, seen.response, vigil, seen, call);
    };
    try {
      return await this.attempt(url, timeout + wait, request.signal, exchange, 0, silence);
    } catch (error) {
      if (!(error instanceof GossiperError) || error === request.signal?.reason) throw error;
      return missOf(url, error, seen, vigil.needsMoreTime);
    }
  }

  /**
   * Throws unless the response is a node's success.
   * @param {string} url @param {Request} request @param {Reply} response @param {Vigil} vigil
   * @param {Exchange} seen @param {Call} call @returns {Promise<Answer>}
   */
  async #read(url, request, response, vigil, seen, call) {
    const { expects = JSON_TYPE, field } = request;
    const { status, headers } = response;
    const page = () => {
      this.avoid(url);
      seen.isPage = true;
      return errorOf(url, response);
    };
    if (!isSuccess(status)) {
      const refusal = await vigil.read(response).then(parse, () => undefined);
      const [reason, code] = [
        refusal?.error,
        typeof refusal?.code === "string" ? refusal.code : undefined,
      ];
      if (typeof reason !== "string") throw page();
      this.#observe(url, headers);
      if (code && code === request.tolerates) return { status, headers, body: undefined };
      const error = errorOf(url, response, reason);
      if (error instanceof RefusedError) error.code = code;
      throw error;
    }
    const type = headers.get("content-type")?.toLowerCase() ?? "";
    const isExpected = expects ? type.startsWith(expects) : status === 204;
    // The nodes that lack this header are so old that they ignore idempotency keys.
    if (!isExpected || !headers.get("gossiper-features")) {
      call.cancel();
      throw page();
    }
    /** @type {any} */
    let body =
      expects === EVENTS
        ? { read: () => response.read(), cancel: call.cancel }
        : await vigil.read(response);
    if (expects === JSON_TYPE) {
      body = parse(body);
      // Without a length, only its syntax shows that an answer has broken off.
      if (body === undefined)
        throw new UnavailableError("the answer has broken off, or isn't valid JSON");
      if (field && (body?.[field] ?? null) === null) throw page();
    }
    this.#observe(url, headers);
    if (this.#shouldLeave(url, request)) this.#search(url);
    if (expects === JSON_TYPE) request.check?.(body);
    return { status, headers, body };
  }

  /**
   * The probe succeeds with any answer, even a proxy's error.
   * @param {string} url @returns {import("./vigil.js").Probe}
   */
  #probeOf(url) {
    return async (signal) => {
      const { headers } = this.#credentials;
      const call = this.#call(url, { method: "GET", path: MEMBERS.path, headers });
      const stopListening = onAbort(signal, call.cancel);
      try {
        const response = await call.reply;
        while (await response.read());
        return true;
      } catch {
        return false;
      } finally {
        stopListening();
      }
    };
  }

  /** @param {string} url @param {import("./transport.js").Outgoing} request */
  #call(url, request) {
    return this.#endpoints[url].send(request, this.#credentials.ca);
  }

  /**
   * Limits the time of some I/O, and moves on to the next node if it fails.
   * @template T
   * @param {string} url @param {number} time @param {AbortSignal | undefined} signal
   * @param {(work: Work) => Promise<T>} work
   * @param {number} [spent] The part of the time that has passed already.
   * @param {() => number} [silence] The time since the last sign of life, which restarts the limit.
   */
  async attempt(url, time, signal, work, spent = 0, silence = () => Infinity) {
    try {
      const result = await this.#within(time, signal, work, spent, silence);
      this.#failures.clear();
      return result;
    } catch (/** @type {any} */ error) {
      this.check(signal);
      // The `fetch` of Next.js throws such an error to learn that a page can't be static.
      if (typeof error?.digest === "string") throw error;
      if (error instanceof GossiperError && !(error instanceof UnavailableError)) throw error;
      this.avoid(url);
      const failure = `${url}: ${describe(error)}`;
      this.#failures.set(url, failure);
      throw new UnavailableError(failure, { cause: error });
    }
  }

  /** @param {number} failures @param {AbortSignal} [signal] */
  async pause(failures, signal) {
    const time = Math.min(PAUSE_MIN * 2 ** (failures - 1), PAUSE_MAX) * (1 - Math.random() / 2);
    await this.sleep(time, signal);
  }

  /** @param {number} time @param {AbortSignal} [signal] */
  async sleep(time, signal) {
    await this.#within(time, signal, () => new Promise(() => {})).catch(() => this.check(signal));
  }

  /** @param {AbortSignal} [signal] */
  check(signal) {
    signal?.throwIfAborted();
    if (this.#isClosed) throw new GossiperError("the client is closed");
  }

  /**
   * Rejects when the time is up, the signal aborts, or the client closes.
   * @template T
   * @param {number} time @param {AbortSignal | undefined} signal
   * @param {(work: Work) => Promise<T>} work
   * @returns {Promise<T>}
   */
  async #within(time, signal, work, spent = 0, silence = () => Infinity) {
    this.check(signal);
    const left = Math.max(time - spent, Math.min(time, LAST_LOOK));
    const { promise, resolve, reject } = Promise.withResolvers();
    // Unlike an `AbortController`, this costs nothing unless it is used.
    /** @type {Work} */
    const handle = {};
    const abort = () => {
      reject(new Error(`no answer for ${time} ms`));
      handle.cancel?.();
    };
    const after = (/** @type {number} */ delay, /** @type {boolean} */ isLast) =>
      setTimeout(expire, Math.min(delay, TIMER_MAX), isLast);
    // If the process stalls beyond the first step, the second one still reads what has arrived.
    const expire = (/** @type {boolean} */ isLast) => {
      const rest = 0.9 * left - silence();
      if (rest > 0) timer = after(rest, false);
      else if (isLast) abort();
      else timer = after(0.1 * left, true);
    };
    let timer = after(0.9 * left, false);
    const stopListening = onAbort(signal, abort);
    this.#running.add(abort);
    try {
      work(handle).then(resolve, reject);
      return await promise;
    } finally {
      clearTimeout(timer);
      stopListening();
      this.#running.delete(abort);
    }
  }
}

/** Whether a request is about keys or messages, instead of one node. @param {Request} request */
function mayMove({ path }) {
  return path.startsWith("/v1/topics/");
}

/** In a page, the URL may be a path. @param {string | URL} url */
function baseOf(url) {
  const page = globalThis.location?.href;
  const form = page ? /^(https?:\/)?\//i : /^https?:\/\//i;
  // A browser's `fetch` refuses passwords, and the API's paths can't follow a query or a fragment.
  if (/\/\/[^/]*@|[?#]/.test(String(url))) {
    throw new TypeError("a node's URL can't have a user, a password, a ?query, or a #fragment");
  }
  if (!form.test(String(url)) || /,\s*https?:/.test(String(url))) {
    throw new TypeError(
      `expected a URL such as http://127.0.0.1:8080, or an array, but got ${url}`,
    );
  }
  return new URL(url, page).href.replace(/\/+$/, "");
}

/** Whether a request may be sent again although a node may have carried it out. @param {Request} request */
function mayRepeat({ method = "GET", isIdempotent, headers }) {
  return method === "GET" || isIdempotent || headers?.["idempotency-key"] !== undefined;
}

/** Returns nothing if the bytes aren't JSON. @param {Uint8Array} bytes */
function parse(bytes) {
  try {
    return JSON.parse(decode(bytes));
  } catch {
    return undefined;
  }
}
