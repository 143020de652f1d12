// The client and its topics. types.d.ts documents them.

import { LatestCursor, MessageCursor } from "./cursors.js";
import { decoder, encode, entryOf, header, milliseconds, patternsOf, segment } from "./encoding.js";
import { UnavailableError } from "./errors.js";
import { Nodes } from "./nodes.js";
import { OptionChecker } from "./options.js";
import { Reader } from "./reader.js";
import { Subscription } from "./subscription.js";

/** @import * as api from "../types.js" */
/** @import { Request } from "./nodes.js" */

const LINE_FEED = 10;

/** @implements {api.Gossiper} */
export class Gossiper {
  #nodes;
  #options;
  /** @type {Set<Subscription<any>>} */
  #active = new Set();

  /** @param {string | URL | readonly (string | URL)[]} urls @param {[api.Options?]} rest */
  constructor(urls, ...rest) {
    const warn = rest[0]?.onWarning ?? ((warning) => console.warn(`gossiper: ${warning}`));
    if (typeof warn !== "function") throw new TypeError("onWarning must be a function");
    this.#options = new OptionChecker(warn);
    this.#nodes = new Nodes([urls].flat(), this.#options.check("Gossiper", rest), warn);
  }

  /** @type {api.Gossiper["topic"]} */
  topic(name, ...rest) {
    this.#options.check("topic", rest);
    return new Topic(this, this.#nodes, this.#options, name);
  }

  /** @type {api.Gossiper["messages"]} */
  messages(patterns, ...rest) {
    const options = this.#options.check("messages", rest);
    const { reader: name, since = name ? "start" : "now", autoConfirm, signal } = options;
    if (autoConfirm !== undefined && typeof autoConfirm !== "boolean") {
      throw new TypeError("autoConfirm must be true or false");
    }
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
    const { since = "start", signal } = this.#options.check("history", rest);
    const cursor = new MessageCursor(patternsOf(patterns), since, this.#nodes.warn);
    return new Subscription(this.#nodes, this.#active, cursor, { isHistory: true, signal });
  }

  /** @type {api.Gossiper["latest"]} */
  latest(patterns, ...rest) {
    const { signal } = this.#options.check("latest", rest);
    const cursor = new LatestCursor(patternsOf(patterns), this.#nodes.warn);
    return new Subscription(this.#nodes, this.#active, cursor, { signal });
  }

  /** @type {api.Gossiper["members"]} */
  async members(...rest) {
    const { signal } = this.#options.check("members", rest);
    const request = { path: "/v1/members", field: "members", signal };
    /** @type {api.Member[]} */
    const members = (await this.#nodes.request(request)).body.members;
    return members.map(({ name, connected, addresses }) => ({ name, connected, addresses }));
  }

  /** @type {api.Gossiper["removeReader"]} */
  async removeReader(name, ...rest) {
    const { signal } = this.#options.check("removeReader", rest);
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
  #options;
  #path;
  #pattern;

  /**
   * @param {api.Gossiper} gossiper @param {Nodes} nodes
   * @param {OptionChecker} options @param {string} name
   */
  constructor(gossiper, nodes, options, name) {
    this.name = name;
    this.#gossiper = gossiper;
    this.#nodes = nodes;
    this.#options = options;
    this.#path = `/v1/topics/${segment(name)}`;
    this.#pattern = name.replace(/[\\*>]/g, "\\$&");
  }

  /** @type {api.Topic["publish"]} */
  async publish(payload, ...rest) {
    const options = this.#options.check("publish", rest);
    return this.#publish({ path: `${this.#path}/messages` }, encode(payload), options);
  }

  /** @type {api.Topic["publishBatch"]} */
  async publishBatch(payloads, ...rest) {
    const options = this.#options.check("publishBatch", rest);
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
  async set(key, value, ...rest) {
    const options = this.#options.check("set", rest);
    const { ttl, lifetime } = options;
    /** @type {import("./encoding.js").Query} */
    const query = {};
    if (lifetime !== undefined) {
      if (ttl !== undefined) this.#options.warn("set() ignores ttl, because it also has lifetime");
      query.lifetime = duration("lifetime", lifetime);
    } else if (ttl !== undefined && ttl !== null) {
      query.lifetime = duration("ttl", ttl);
    }
    const body = encode(value);
    return this.#change({ method: "PUT", path: this.#pathOf(key), query, body }, options);
  }

  /** @type {api.Topic["remove"]} */
  async remove(key, ...rest) {
    const options = this.#options.check("remove", rest);
    return this.#change({ method: "DELETE", path: this.#pathOf(key) }, options);
  }

  /** @type {api.Topic["get"]} */
  async get(key, ...rest) {
    const value = await this.#get(key, this.#options.check("get", rest));
    return value && decoder.decode(value);
  }

  /** @type {api.Topic["getBytes"]} */
  async getBytes(key, ...rest) {
    return this.#get(key, this.#options.check("getBytes", rest));
  }

  /** @type {api.Topic["entries"]} */
  async entries(...rest) {
    const { signal } = this.#options.check("entries", rest);
    const entries = [];
    const query = { limit: 1000, after: "" };
    const request = { path: `${this.#path}/keys`, query, field: "keys", check: checkPage, signal };
    for (;;) {
      const { body } = await this.#nodes.request(request);
      for (const data of body.keys) entries.push(entryOf(this.name, data));
      if (!body.more) return entries;
      query.after = body.next;
    }
  }

  /** @type {api.Topic["messages"]} */
  messages(...rest) {
    return this.#gossiper.messages(this.#pattern, ...rest);
  }

  /** @type {api.Topic["history"]} */
  history(...rest) {
    return this.#gossiper.history(this.#pattern, ...rest);
  }

  /** @type {api.Topic["latest"]} */
  latest(...rest) {
    return this.#gossiper.latest(this.#pattern, ...rest);
  }

  /** @param {string} key */
  #pathOf(key) {
    return `${this.#path}/keys/${segment(key)}`;
  }

  /** @param {string} key @param {api.Abortable} options @returns {Promise<Uint8Array | undefined>} */
  async #get(key, { signal }) {
    const request = { path: this.#pathOf(key), expects: "application/octet-stream", signal };
    // The status isn't enough: a wrong URL also gets 404.
    return (await this.#nodes.request({ ...request, tolerates: "the key has no value" })).body;
  }

  /** @param {Request} request @param {api.RemoveOptions} options */
  #change(request, { retry, ...options }) {
    if (retry !== undefined && typeof retry !== "boolean") {
      this.#options.warn("the option retry is ignored unless it is true or false");
    }
    return this.#write({ ...request, retry }, options);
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

/** Leaving out a damaged key would make it look absent. @param {{ keys: any[] }} page */
function checkPage({ keys }) {
  const entry = keys.find((it) => it.damaged);
  if (!entry) return;
  throw new UnavailableError(`the key ${JSON.stringify(entry.key)} is damaged: ${entry.error}`);
}

/** @param {string} what @param {number} time */
function duration(what, time) {
  if (time === Infinity) throw new TypeError(`${what} must be finite`);
  return `${Math.ceil(milliseconds(what, time))}ms`;
}

/** Pages without HTTPS lack `crypto.randomUUID`. */
function randomKey() {
  return btoa(String.fromCharCode(...crypto.getRandomValues(new Uint8Array(18))));
}
