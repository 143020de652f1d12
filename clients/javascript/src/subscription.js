// Hands the items of a stream to the application, one at a time.

import { GossiperError } from "./errors.js";
import { Stream } from "./stream.js";

/** @import { Cursor, Event } from "./cursors.js" */
/** @import { Nodes } from "./nodes.js" */
/** @import { Reader } from "./reader.js" */

/** @template T */
export class Subscription {
  #nodes;
  #active;
  #stream;
  #reader;
  #signal;
  #items;
  #stop = new AbortController();
  #onAbort = () => this.close();
  /** @type {Promise<Event[]> | undefined} */
  #opening;
  /** @type {Promise<void> | undefined} */
  #closing;

  /**
   * @param {Nodes} nodes @param {Set<Subscription<any>>} active @param {Cursor<T>} cursor
   * @param {{ reader?: Reader, isHistory?: boolean, signal?: AbortSignal }} options
   */
  constructor(nodes, active, cursor, { reader, isHistory = false, signal }) {
    this.#nodes = nodes;
    this.#active = active;
    this.#stream = new Stream(nodes, cursor, isHistory ? nodes.retryFor : Infinity);
    this.#reader = reader;
    this.#signal = signal;
    this.#items = this.#deliver(cursor, isHistory);
  }

  [Symbol.asyncIterator]() {
    return this;
  }

  next() {
    return this.#items.next();
  }

  async return() {
    await this.close();
    return this.#items.return();
  }

  async ready() {
    await (this.#opening ??= this.#open()).catch((error) => this.#fail(error));
    return this;
  }

  async confirm() {
    if (!this.#reader) throw new GossiperError("only a subscription with a reader can confirm");
    this.#reader.markHandled();
    await this.#reader.confirm({});
  }

  close() {
    return (this.#closing ??= this.#close());
  }

  async #open() {
    this.#signal?.throwIfAborted();
    this.#stop.signal.throwIfAborted();
    this.#signal?.addEventListener("abort", this.#onAbort);
    this.#active.add(this);
    for (;;) {
      const events = await this.#stream.read(this.#stop.signal);
      if (events.length > 0) return events;
    }
  }

  /** @param {Cursor<T>} cursor @param {boolean} isHistory @returns {AsyncGenerator<T, void>} */
  async *#deliver(cursor, isHistory) {
    const { signal } = this.#stop;
    try {
      let events = await (this.#opening ??= this.#open());
      for (;;) {
        for (const event of events) {
          signal.throwIfAborted();
          if (isHistory && event.kind === "live") return await this.close();
          for (const item of cursor.handle(event)) {
            yield item;
            // A `close()` during the work couldn't confirm it yet. An abort may have cut it short.
            if (signal.aborted && !this.#signal?.aborted) {
              await this.close();
              this.#reader?.markHandled();
              await this.#confirmLast();
            }
            signal.throwIfAborted();
          }
          // The application asks for more, so it has handled everything so far.
          this.#reader?.markHandled();
          if (this.#reader?.isDue) await this.#reader.tryConfirm(signal);
        }
        await this.#reader?.tryConfirm(signal);
        events = await this.#stream.read(signal);
      }
    } catch (error) {
      await this.#fail(error);
    }
  }

  /** Closes, and throws unless `close()` has caused the error. @param {unknown} error */
  async #fail(error) {
    await this.close();
    this.#signal?.throwIfAborted();
    if (error !== this.#stop.signal.reason) throw error;
  }

  async #close() {
    this.#signal?.removeEventListener("abort", this.#onAbort);
    this.#stop.abort();
    this.#stream.close();
    await this.#confirmLast();
    this.#active.delete(this);
  }

  async #confirmLast() {
    await this.#reader?.tryConfirm().catch((error) => {
      this.#nodes.warn(`can't confirm the last messages: ${error.message}`);
    });
  }
}
