// Hands the items of a stream to the application, one at a time.

import { GossiperError } from "./errors.js";
import { onAbort } from "./signals.js";
import { Stream } from "./stream.js";

/** @import { Message } from "../types.js" */
/** @import { Event, MessageCursor } from "./cursors.js" */
/** @import { Closable, Nodes } from "./nodes.js" */
/** @import { Reader } from "./reader.js" */

export class Subscription {
  #nodes;
  #active;
  #cursor;
  #stream;
  #reader;
  #signal;
  #items;
  #stop = new AbortController();
  #stopListening = () => {};
  /** @type {Promise<Event[]> | undefined} */
  #opening;
  /** @type {Promise<void> | undefined} */
  #closing;

  /**
   * @param {Nodes} nodes @param {Set<Closable>} active @param {MessageCursor} cursor
   * @param {{ reader?: Reader, isHistory?: boolean, signal?: AbortSignal }} options
   */
  constructor(nodes, active, cursor, { reader, isHistory = false, signal }) {
    this.#nodes = nodes;
    this.#active = active;
    this.#stream = new Stream(nodes, cursor, isHistory ? nodes.retryFor : Infinity);
    this.#cursor = cursor;
    this.#reader = reader;
    this.#signal = signal;
    this.#items = this.#deliver(cursor, isHistory);
  }

  get hasTrailingGap() {
    return this.#cursor.hasTrailingGap;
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

  /** @param {(Message | readonly Message[])[]} given */
  async confirm(...given) {
    const reader = this.#reader;
    if (!reader) throw new GossiperError("only a subscription with a reader can confirm");
    const messages = given.flat();
    const areMessages = messages.every((message) => message?.id && message.position);
    if (given.length > 0 && areMessages) {
      reader.markHandled(messages);
    } else if (given.length === 0 || reader.isAutomatic) {
      // As a callback, this gets arbitrary arguments. They mean all delivered messages.
      reader.markAllHandled();
    } else {
      throw new TypeError("confirm() takes a message of this subscription, or an array of them");
    }
    await reader.confirm();
  }

  close() {
    return (this.#closing ??= this.#close());
  }

  async #open() {
    this.#signal?.throwIfAborted();
    this.#stop.signal.throwIfAborted();
    this.#stopListening = onAbort(this.#signal, () => this.close());
    this.#active.add(this);
    for (;;) {
      const events = await this.#stream.read(this.#stop.signal);
      if (events.length > 0) return events;
    }
  }

  /** @param {MessageCursor} cursor @param {boolean} isHistory @returns {AsyncGenerator<Message, void>} */
  async *#deliver(cursor, isHistory) {
    const { signal } = this.#stop;
    try {
      let events = await (this.#opening ??= this.#open());
      for (;;) {
        for (const event of events) {
          signal.throwIfAborted();
          if (isHistory && event.kind === "live") return await this.close();
          const items = cursor.handle(event);
          this.#reader?.track(items);
          for (const item of items) {
            yield item;
            // An abort may have cut the work short. Otherwise, asking for more means it is done.
            this.#signal?.throwIfAborted();
            if (this.#reader?.isAutomatic) this.#reader.markAllHandled();
            // A `close()` during the work couldn't acknowledge it yet.
            if (signal.aborted) {
              await this.close();
              await this.#confirmLast();
            }
            signal.throwIfAborted();
          }
          if (this.#reader?.isDue) await this.#reader.tryConfirm(signal);
        }
        const reading = this.#stream.read(signal);
        [events] = await Promise.all([reading, this.#reader?.confirmIfIdle(reading, signal)]);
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
    this.#stopListening();
    this.#stop.abort();
    this.#stream.close();
    await this.#confirmLast();
    this.#active.delete(this);
  }

  async #confirmLast() {
    await this.#reader?.tryConfirm().catch((error) => {
      this.#nodes.report(`can't confirm the last messages: ${error.message}`);
    });
  }
}
