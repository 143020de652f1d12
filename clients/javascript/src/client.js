// The client. types.d.ts documents it.

import { MessageCursor } from "./cursors.js";
import { patternsOf, prefixOf, segment } from "./encoding.js";
import { Latest } from "./latest.js";
import { Nodes } from "./nodes.js";
import { optionsOf } from "./options.js";
import { Reader } from "./reader.js";
import { Subscription } from "./subscription.js";
import { Topic } from "./topic.js";
import { print } from "./warnings.js";

/** @import * as api from "../types.js" */
/** @import { Closable } from "./nodes.js" */

/** @implements {api.Gossiper} */
export class Gossiper {
  #nodes;
  /** @type {Set<Closable>} */
  #active = new Set();

  /** @param {string | URL | readonly (string | URL)[]} urls @param {[api.Options?]} rest */
  constructor(urls, ...rest) {
    const warn = rest[0]?.onWarning ?? print;
    if (typeof warn !== "function") throw new TypeError("onWarning must be a function");
    this.#nodes = new Nodes([urls].flat(), optionsOf("Gossiper", rest), warn);
  }

  /** @type {api.Gossiper["topic"]} */
  topic(name, ...rest) {
    optionsOf("topic", rest);
    return new Topic(this, this.#nodes, this.#active, name);
  }

  /** @type {api.Gossiper["messages"]} */
  messages(patterns, ...rest) {
    const options = optionsOf("messages", rest);
    const { reader: name, since = name ? "start" : "now", autoConfirm, signal } = options;
    if (name === undefined && autoConfirm !== undefined) {
      throw new TypeError("autoConfirm needs a reader");
    }
    const cursor = new MessageCursor(patternsOf(patterns), since, this.#nodes.warn, name);
    const reader =
      name === undefined ? undefined : new Reader(this.#nodes, name, cursor, autoConfirm);
    return new Subscription(this.#nodes, this.#active, cursor, { reader, signal });
  }

  /** @type {api.Gossiper["history"]} */
  history(patterns, ...rest) {
    const { since = "start", signal } = optionsOf("history", rest);
    const cursor = new MessageCursor(patternsOf(patterns), since, this.#nodes.warn);
    return new Subscription(this.#nodes, this.#active, cursor, { isHistory: true, signal });
  }

  /** @type {api.Gossiper["latest"]} */
  latest(patterns, ...rest) {
    const { prefix, signal } = optionsOf("latest", rest);
    return new Latest(this.#nodes, this.#active, patternsOf(patterns), prefixOf(prefix), signal);
  }

  /** @type {api.Gossiper["members"]} */
  async members(...rest) {
    const { signal } = optionsOf("members", rest);
    const request = { path: "/v1/members", field: "members", signal };
    /** @type {api.Member[]} */
    const members = (await this.#nodes.request(request)).body.members;
    return members.map(({ name, connected, addresses, zone }) => ({
      name,
      connected,
      addresses,
      ...(zone !== undefined && { zone }),
    }));
  }

  /** @type {api.Gossiper["removeReader"]} */
  async removeReader(name, ...rest) {
    const { signal } = optionsOf("removeReader", rest);
    const path = `/v1/readers/${segment(name)}`;
    await this.#nodes.request({ method: "DELETE", path, expects: "", signal });
  }

  async close() {
    await Promise.all([...this.#active].map((subscription) => subscription.close()));
    this.#nodes.close();
  }
}
