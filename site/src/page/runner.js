// Runs one job at a time, and gives each job a new worker. That frees the nodes' memory at once, and no program
// can find what an earlier program has left there.

import { SILENT_SECONDS_MAX } from "../limits.js";
import { messageOf } from "../text.js";

/** @import { Downloads, Ending, FromWorker, Job, News, ToWorker } from "../protocol.js" */

/** The page waits this long for the first message of a new worker. */
const START_SECONDS_MAX = 30;
/** A worker that is asked to stop, but stays silent for this long, is replaced. */
const STOP_SECONDS_MAX = 2;
/** @type {Ending} */
const STOPPED = { kind: "stopped" };
/** @type {Ending} */
const SILENT = { kind: "endless", reason: `it has spent ${SILENT_SECONDS_MAX} s in a single call of a built-in function` };
const NO_WORKER = "its frame doesn’t answer. The frame may have crashed, or the server’s headers may forbid frames or workers";

/** @typedef {{ onNews?(news: News): void, onStart?(): void }} Listeners */

/**
 * Runs a job once Python has started. If Python doesn't start, the ending says so.
 * @param {Promise<Runner>} runner @param {Job} job @param {AbortSignal} signal @param {Listeners} listeners @returns {Promise<Ending>}
 */
export async function runOn(runner, job, signal, listeners = {}) {
  try {
    return await (await runner).run(job, signal, listeners);
  } catch (error) {
    return { kind: "crashed", reason: `Python hasn’t started: ${messageOf(error)}. Reload the page to try again.` };
  }
}

export class Runner {
  #startWorker;
  #downloads;
  /** @type {MessagePort | undefined} */
  #port;
  /** @type {{ onNews(news: News): void, end(ending: Ending): void } | undefined} */
  #job;
  /** @type {Map<number, (response: Response) => void>} */
  #requests = new Map();
  /** @type {Promise<unknown>} */
  #queue = Promise.resolve();
  #booted = Promise.resolve();
  #hasAnswered = false;
  #lastRequest = 0;
  #silentSeconds = 0;

  /** @param {() => MessagePort} startWorker @param {Downloads} downloads */
  constructor(startWorker, downloads) {
    this.#startWorker = startWorker;
    this.#downloads = downloads;
    this.#replaceWorker();
  }

  /** Waits until the worker can take a job. No event tells that its frame is missing, is blocked, or has crashed. */
  async ready() {
    for (let seconds = 0; !this.#hasAnswered; seconds++) {
      if (seconds === START_SECONDS_MAX) throw new Error(NO_WORKER);
      await Promise.race([this.#booted, new Promise((tick) => setTimeout(tick, 1000))]);
    }
    await this.#booted;
  }

  /** @param {ToWorker} message */
  #post(message) {
    this.#port?.postMessage(message);
  }

  #replaceWorker() {
    this.#port?.close();
    const port = (this.#port = this.#startWorker());
    this.#post({ kind: "boot", downloads: this.#downloads });
    this.#hasAnswered = false;
    this.#booted = new Promise((booted, failed) => {
      port.onmessage = (/** @type {MessageEvent<FromWorker>} */ { data }) => {
        this.#hasAnswered = true;
        this.#silentSeconds = 0;
        if (data.kind === "booted") booted();
        else if (data.kind === "broken") failed(new Error(data.reason));
        else if (data.kind === "news") this.#job?.onNews(data.news);
        else if (data.kind === "ended") this.#job?.end(data.ending);
        else if (data.kind === "answer") {
          this.#requests.get(data.id)?.(new Response(data.body, { status: data.status }));
          this.#requests.delete(data.id);
        }
      };
    });
  }

  /**
   * Runs a job once the earlier ones have ended.
   * @param {Job} job @param {AbortSignal} signal @param {Listeners} listeners
   * @returns {Promise<Ending>}
   */
  run(job, signal, { onNews = () => {}, onStart }) {
    const ending = this.#queue.then(async () => {
      await this.ready();
      if (signal.aborted) return STOPPED;
      const ended = this.#watch(job, signal, onNews);
      onStart?.();
      return ended;
    });
    this.#queue = Promise.allSettled([ending]);
    return ending;
  }

  /** @param {Job} job @param {AbortSignal} signal @param {(news: News) => void} onNews */
  async #watch(job, signal, onNews) {
    const stop = () => this.#post({ kind: "stop" });
    signal.addEventListener("abort", stop);
    this.#silentSeconds = 0;
    // Ticks are counted, so the time in which a laptop sleeps is no silence.
    const watchdog = setInterval(() => {
      if (++this.#silentSeconds > (signal.aborted ? STOP_SECONDS_MAX : SILENT_SECONDS_MAX)) this.#job?.end(SILENT);
    }, 1000);
    this.#post({ kind: "run", job });
    /** @type {Ending} */
    const ending = await new Promise((end) => (this.#job = { onNews, end }));
    clearInterval(watchdog);
    signal.removeEventListener("abort", stop);
    this.#job = undefined;
    this.#requests.forEach((answer) => answer(Response.error()));
    this.#requests.clear();
    this.#replaceWorker();
    return signal.aborted ? STOPPED : ending;
  }

  /** Sends a request to the running session of `play`. @param {string} url @returns {Promise<Response>} */
  async fetch(url, { method = "GET", body = "" } = {}) {
    if (!this.#job) throw new Error("the session has ended");
    const id = ++this.#lastRequest;
    this.#post({ kind: "request", request: { id, method, url, body: body.toWellFormed() } });
    return new Promise((answer) => this.#requests.set(id, answer));
  }
}
