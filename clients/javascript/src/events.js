// Parses server-sent events as a node writes them: with at most one line of data.

import { concat, decode } from "./encoding.js";

/** @import { Event } from "./cursors.js" */

const LINE_FEED = 10;

/** It decodes each line once, when the line is complete, however many chunks it spans. */
export class Parser {
  /** The last block, if it is a comment. That is how a node says why it ends a stream. */
  comment = "";
  /** The chunks of the unfinished line. @type {Uint8Array[]} */
  #rest = [];
  /** The fields of the unfinished block. @type {{ id?: string, event?: string, data?: string, comment?: string }} */
  #block = {};

  /** Returns the events that the chunk completes. @param {Uint8Array} chunk */
  feed(chunk) {
    const end = chunk.lastIndexOf(LINE_FEED);
    if (end === -1) {
      this.#rest.push(chunk);
      return [];
    }
    const head = chunk.subarray(0, end);
    const text = decode(this.#rest.length > 0 ? concat([...this.#rest, head]) : head);
    this.#rest = end + 1 < chunk.length ? [chunk.subarray(end + 1)] : [];
    /** @type {Event[]} */
    const events = [];
    for (const line of text.split("\n")) {
      if (line === "") this.#finish(events);
      else if (line.startsWith("data: ")) this.#block.data = line.slice("data: ".length);
      else if (line.startsWith("id: ")) this.#block.id = line.slice("id: ".length);
      else if (line.startsWith("event: ")) this.#block.event = line.slice("event: ".length);
      else if (line.startsWith(": ")) this.#block.comment = line.slice(": ".length);
    }
    return events;
  }

  /** Only `status` needs no id. @param {Event[]} events */
  #finish(events) {
    const { id = "", event, data, comment = "" } = this.#block;
    const kind = event ?? (data ? "message" : "position");
    [this.#block, this.comment] = [{}, comment];
    if (id || kind === "status") events.push({ id, kind, data: data && JSON.parse(data) });
  }
}
