// Acknowledges the messages that a reader has handled.

import { keepingDoubt } from "./doubt.js";
import { encode, segment } from "./encoding.js";
import { GossiperError, RefusedError, mayPass } from "./errors.js";
import { EVENTS } from "./nodes.js";
import { reasonOf } from "./warnings.js";

/** @import { Message } from "../types.js" */
/** @import { MessageCursor } from "./cursors.js" */
/** @import { Nodes } from "./nodes.js" */
/** @typedef {{ retryFor?: number, signal?: AbortSignal }} Limits */

// The time between acknowledgements while messages are waiting. It is a guess.
const INTERVAL = 1000;
// A stream counts as idle after at least this time. Data that has arrived takes less.
const IDLE_MIN = 10;
// Retries hold up delivery, so this is only enough for a load balancer to try a few nodes.
const RETRY_FOR = 1000;
// An acknowledgement waits for a disk, so it gets this long even with a lower `idleTimeout`.
const TIMEOUT_MIN = 3000;
// Ten of the largest batches. This bounds the memory of a program that never acknowledges.
export const UNHANDLED_MAX = 100_000;
// Stands for all messages beyond that limit. No message has this id.
const OVERFLOW = "";
const CHOOSE =
  "a reader needs autoConfirm: true or autoConfirm: false. Pass true if your loop finishes each " +
  "message before it takes the next one, which then acknowledges the previous one. Pass false if " +
  "it collects batches or feeds a stream or workers, and call confirm(message) after each is done";

/**
 * Tracks which delivered messages are unhandled, and stores the position before the first.
 *
 * The cluster keeps one position per reader, but the application may finish messages in any order.
 * The position therefore never passes a message that is unhandled.
 */
export class Reader {
  #nodes;
  #name;
  #path;
  #cursor;
  /** Whether asking for the next message acknowledges the previous one. */
  isAutomatic;
  /**
   * The progress before each message, by id, in the order of delivery.
   * @type {Map<string, MessageCursor["progress"]>}
   */
  #unhandled = new Map();
  #beforeEvent;
  #confirmed = 0;
  #lastAttempt = performance.now();
  /** How long the last automatic acknowledgement has held up delivery. */
  #roundTrip = 0;
  #lastRound = Promise.resolve();
  /** @type {Promise<void> | undefined} */
  #nextRound;

  /**
   * @param {Nodes} nodes @param {string} name
   * @param {MessageCursor} cursor @param {unknown} autoConfirm
   */
  constructor(nodes, name, cursor, autoConfirm) {
    if (typeof autoConfirm !== "boolean") throw new TypeError(CHOOSE);
    this.#nodes = nodes;
    this.#name = name;
    this.#path = `/v1/readers/${segment(name)}`;
    this.#cursor = cursor;
    this.isAutomatic = autoConfirm;
    this.#beforeEvent = cursor.progress;
  }

  get isDue() {
    return performance.now() - this.#lastAttempt >= INTERVAL;
  }

  get #handled() {
    const [first = this.#beforeEvent] = this.#unhandled.values();
    return first;
  }

  /** Whether the application has handled messages that the cluster doesn't know of. */
  get #isPending() {
    return this.#handled.count > this.#confirmed;
  }

  /**
   * Call this after each event that the cursor handles, with the messages to deliver.
   * @param {Message[]} messages
   */
  track(messages) {
    for (const { id } of messages) {
      if (this.#unhandled.size < UNHANDLED_MAX) {
        this.#unhandled.set(id, this.#beforeEvent);
      } else if (!this.#unhandled.has(OVERFLOW)) {
        this.#unhandled.set(OVERFLOW, this.#beforeEvent);
        this.#nodes.warn(
          `the reader ${this.#name} has over ${UNHANDLED_MAX} unacknowledged messages: ` +
            "only confirm() without arguments acknowledges the further ones",
        );
      }
    }
    // The notice belongs to the next message. If that is delivered again, so must the notice be.
    if (!this.#cursor.hasTrailingGap) this.#beforeEvent = this.#cursor.progress;
  }

  /** @param {Message[]} messages */
  markHandled(messages) {
    for (const { id } of messages) this.#unhandled.delete(id);
  }

  markAllHandled() {
    this.#unhandled.clear();
  }

  /**
   * Acknowledges, unless the stream has more to deliver.
   *
   * A read returns only a part of a backlog, so only waiting shows whether the stream is idle. The
   * wait lasts as long as an acknowledgement, so it also suits a busy event loop, and a distant
   * node whose data arrives in bursts.
   * @param {Promise<unknown>} reading @param {AbortSignal} signal
   */
  async confirmIfIdle(reading, signal) {
    if (!this.#isPending) return;
    const untilDue = Math.max(this.#lastAttempt + INTERVAL - performance.now(), 0);
    const patience = Math.min(Math.max(this.#roundTrip, IDLE_MIN), untilDue);
    /** @type {ReturnType<typeof setTimeout> | undefined} */
    let timer;
    const idle = new Promise((resolve) => (timer = setTimeout(resolve, patience, "idle")));
    const first = await Promise.race([reading, idle]).finally(() => clearTimeout(timer));
    if (first === "idle" || this.isDue) await this.tryConfirm(signal);
  }

  /**
   * After a failure that may pass, the acknowledgement stays pending.
   * @param {AbortSignal} [signal]
   */
  async tryConfirm(signal) {
    const [began, wasPending] = [performance.now(), this.#isPending];
    try {
      await this.#send({ retryFor: RETRY_FOR, signal });
    } catch (error) {
      const isFinal =
        error instanceof GossiperError && !mayPass(error) && !this.#nodes.awaitsToken(error);
      if (isFinal || (signal?.aborted && error === signal.reason)) throw error;
      this.#nodes.report(`can't confirm for the reader ${this.#name}: ${reasonOf(error)}`);
    }
    this.#lastAttempt = performance.now();
    if (wasPending) this.#roundTrip = this.#lastAttempt - began;
  }

  /** Each acknowledgement is a write to the cluster, so concurrent calls share one. */
  confirm() {
    if (!this.#nextRound) {
      this.#nextRound = this.#lastRound.then(() => {
        this.#nextRound = undefined;
        return this.#send({});
      });
      this.#lastRound = this.#nextRound.catch(() => {});
    }
    return this.#nextRound;
  }

  /** @param {Limits} limits */
  async #send(limits) {
    const { count, exact, portable } = this.#handled;
    if (count <= this.#confirmed) return;
    try {
      await this.#store(exact, limits);
      this.#confirmed = Math.max(this.#confirmed, count);
    } catch (error) {
      if (!(error instanceof RefusedError) || error.status !== 400 || exact === portable)
        throw error;
      // The short id is from another node. The rest stays pending until the next long one.
      await keepingDoubt(error, limits.signal, () => this.#store(portable, limits));
    }
  }

  /** @param {string} position @param {Limits} limits */
  async #store(position, limits) {
    const body = encode(JSON.stringify({ position }));
    // Delivery waits for this, so it leaves a hung node as soon as the stream would.
    const { count, idleTimeout } = this.#nodes;
    const timeout = count > 1 ? Math.max(idleTimeout, TIMEOUT_MIN) : Infinity;
    const post = { method: "POST", path: this.#path, body, expects: "", isIdempotent: true };
    const store = { ...post, timeout, ...limits };
    try {
      await this.#nodes.request(store);
    } catch (error) {
      if (!(error instanceof RefusedError) || error.status !== 404) throw error;
      // This node hasn't heard of the reader. Subscribing creates it.
      const query = { topic: this.#cursor.patterns, reader: this.#name };
      const create = { path: "/v1/events", query, expects: EVENTS, timeout, ...limits };
      await keepingDoubt(error, limits.signal, async () => {
        (await this.#nodes.request(create)).body.cancel();
        await this.#nodes.request(store);
      });
    }
  }
}
