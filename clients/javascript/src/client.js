// The client and its topics. types.d.ts documents them.

import { LatestCursor, MessageCursor } from "./cursors.js";
import { decoder, encode, entryOf, header, milliseconds, patternsOf, segment } from "./encoding.js";
import { UnavailableError } from "./errors.js";
import { Nodes } from "./nodes.js";
import { Reader } from "./reader.js";
import { Subscription } from "./subscription.js";

/** @import * as api from "../types.js" */
/** @import { Request } from "./nodes.js" */

const LINE_FEED = 10;

/** @implements {api.Gossiper} */
export class Gossiper {
  #nodes;
  /** @type {Set<Subscription<any>>} */
  #active = new Set();

  /** @param {string | URL | readonly (string | URL)[]} urls @param {api.Options} options */
  constructor(urls, options = {}) {
    this.#nodes = new Nodes([urls].flat(), options);
  }

  /** @type {api.Gossiper["topic"]} */
  topic(name) {
    return new Topic(this, this.#nodes, name);
  }

  /** @type {api.Gossiper["messages"]} */
  messages(patterns, { reader: name, since = name ? "start" : "now", signal } = {}) {
    const cursor = new MessageCursor(patternsOf(patterns), since, this.#nodes.warn, name);
    const reader = name === undefined ? undefined : new Reader(this.#nodes, name, cursor);
    return new Subscription(this.#nodes, this.#active, cursor, { reader, signal });
  }

  /** @type {api.Gossiper["history"]} */
  history(patterns, { since = "start", signal } = {}) {
    const cursor = new MessageCursor(patternsOf(patterns), since, this.#nodes.warn);
    return new Subscription(this.#nodes, this.#active, cursor, { isHistory: true, signal });
  }

  /** @type {api.Gossiper["latest"]} */
  latest(patterns, { signal } = {}) {
    const cursor = new LatestCursor(patternsOf(patterns));
    return new Subscription(this.#nodes, this.#active, cursor, { signal });
  }

  /** @type {api.Gossiper["members"]} */
  async members({ signal } = {}) {
    const request = { path: "/v1/members", field: "members", signal };
    /** @type {api.Member[]} */
    const members = (await this.#nodes.request(request)).body.members;
    return members.map(({ name, connected, addresses }) => ({ name, connected, addresses }));
  }

  /** @type {api.Gossiper["removeReader"]} */
  async removeReader(name, { signal } = {}) {
    const path = `/v1/readers/${segment(name)}`;
    await this.#nodes.request({ method: "DELETE", path, expects: "", signal });
  }

  async close() {
    await Promise.all([...this.#active].map((subscription) => subscription.close()));
    this.#nodes.close();
  }
}

class Topic {
  #gossiper;
  #nodes;
  #path;
  #pattern;

  /** @param {api.Gossiper} gossiper @param {Nodes} nodes @param {string} name */
  constructor(gossiper, nodes, name) {
    this.name = name;
    this.#gossiper = gossiper;
    this.#nodes = nodes;
    this.#path = `/v1/topics/${segment(name)}`;
    this.#pattern = name.replace(/[\\*>]/g, "\\$&");
  }

  /** @type {api.Topic["publish"]} */
  async publish(payload, options = {}) {
    return this.#publish({ path: `${this.#path}/messages` }, encode(payload), options);
  }

  /** @type {api.Topic["publishBatch"]} */
  async publishBatch(payloads, options = {}) {
    if (!Array.isArray(payloads)) throw new TypeError("a batch is an array of payloads");
    const lines = payloads.map(encode);
    if (lines.some((line) => line.includes(LINE_FEED))) {
      throw new TypeError("a message in a batch can't contain a line feed: use publish()");
    }
    // The node strips one CRLF, so a CR at the end of a payload survives.
    const end = encode("\r\n");
    const body = new Uint8Array(lines.reduce((size, line) => size + line.length + end.length, 0));
    let offset = 0;
    for (const part of lines.flatMap((line) => [line, end])) {
      body.set(part, offset);
      offset += part.length;
    }
    return this.#publish({ path: `${this.#path}/batch`, field: "ids" }, body, options);
  }

  /** @type {api.Topic["set"]} */
  async set(key, value, { lifetime, retry, ...options } = {}) {
    const query = lifetime === undefined ? {} : { lifetime: duration("lifetime", lifetime) };
    const body = encode(value);
    return this.#write({ method: "PUT", path: this.#pathOf(key), query, body, retry }, options);
  }

  /** @type {api.Topic["remove"]} */
  async remove(key, { retry, ...options } = {}) {
    return this.#write({ method: "DELETE", path: this.#pathOf(key), retry }, options);
  }

  /** @type {api.Topic["get"]} */
  async get(key, options) {
    const value = await this.getBytes(key, options);
    return value && decoder.decode(value);
  }

  /** @type {api.Topic["getBytes"]} */
  async getBytes(key, { signal } = {}) {
    const request = { path: this.#pathOf(key), expects: "application/octet-stream", signal };
    // The status isn't enough: a wrong URL also gets 404.
    return (await this.#nodes.request({ ...request, tolerates: "the key has no value" })).body;
  }

  /** @type {api.Topic["entries"]} */
  async entries({ signal } = {}) {
    const entries = [];
    const query = { limit: 1000, after: "" };
    const request = { path: `${this.#path}/keys`, query, field: "keys", signal };
    for (;;) {
      const { body } = await this.#nodes.request(request);
      for (const data of body.keys) entries.push(entryOf(this.name, data));
      if (!body.more) return entries;
      query.after = body.next;
    }
  }

  /** @type {api.Topic["messages"]} */
  messages(options) {
    return this.#gossiper.messages(this.#pattern, options);
  }

  /** @type {api.Topic["history"]} */
  history(options) {
    return this.#gossiper.history(this.#pattern, options);
  }

  /** @type {api.Topic["latest"]} */
  latest(options) {
    return this.#gossiper.latest(this.#pattern, options);
  }

  /** @param {string} key */
  #pathOf(key) {
    return `${this.#path}/keys/${segment(key)}`;
  }

  /** @param {Request} request @param {BodyInit} body @param {api.PublishOptions} options */
  async #publish(request, body, { idempotencyKey = randomKey(), ...options }) {
    const headers = { "idempotency-key": header("an idempotency key", idempotencyKey) };
    try {
      return await this.#write({ ...request, method: "POST", body, headers }, options);
    } catch (error) {
      if (error instanceof UnavailableError) error.idempotencyKey = idempotencyKey;
      throw error;
    }
  }

  /** @param {Request} request @param {api.WriteOptions} options */
  async #write(request, { reach, reachTimeout = 5000, signal }) {
    if (reach !== undefined) {
      request.query = { ...request.query, reach, timeout: duration("reachTimeout", reachTimeout) };
      request.wait = reachTimeout;
    }
    const { status, body } = await this.#nodes.request({ field: "id", ...request, signal });
    return { reached: status !== 202, at: [], lacking: [], ...body };
  }
}

/** @param {string} what @param {number} time */
function duration(what, time) {
  return `${Math.ceil(milliseconds(what, time))}ms`;
}

/** Pages without HTTPS lack `crypto.randomUUID`. */
function randomKey() {
  return btoa(String.fromCharCode(...crypto.getRandomValues(new Uint8Array(18))));
}
