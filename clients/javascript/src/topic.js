// The messages and keys under one name. types.d.ts documents them.

import { Cache } from "./cache.js";
import {
  concat,
  decode,
  duration,
  encode,
  entryOf,
  isEqual,
  prefixOf,
  revisionOf,
  segment,
} from "./encoding.js";
import { ReachError } from "./errors.js";
import { exportOf, parse } from "./export.js";
import { Hold } from "./hold.js";
import { importItems } from "./import.js";
import { Listing } from "./listing.js";
import { BYTES } from "./nodes.js";
import { optionsOf } from "./options.js";
import { View } from "./view.js";
import { randomKey, sendOnce, withCondition } from "./writes.js";

/** @import * as api from "../types.js" */
/** @import { Closable, Nodes, Request } from "./nodes.js" */

const LINE_FEED = 10;
// The status of a write that is stored, but has missed its `reach` or `zones`.
const ACCEPTED = 202;
// How long a node may take to remove a prefix. A million keys take about a minute.
const REMOVAL_TIME_MAX = 3_600_000;

export class Topic {
  #gossiper;
  #nodes;
  #active;
  #path;
  #listing;
  #pattern;

  /**
   * @param {api.Gossiper} gossiper @param {Nodes} nodes @param {Set<Closable>} active
   * @param {string} name
   */
  constructor(gossiper, nodes, active, name) {
    this.name = name;
    this.#gossiper = gossiper;
    this.#nodes = nodes;
    this.#active = active;
    this.#path = `/v1/topics/${segment(name)}`;
    this.#listing = new Listing(nodes, this.#path);
    this.#pattern = name.replace(/[\\*>]/g, "\\$&");
  }

  /** @type {api.Topic["publish"]} */
  async publish(payload, ...rest) {
    const options = optionsOf("publish", rest);
    return this.#publish({ path: `${this.#path}/messages` }, encode(payload), options);
  }

  /** @type {api.Topic["publishBatch"]} */
  async publishBatch(payloads, ...rest) {
    const options = optionsOf("publishBatch", rest);
    if (!Array.isArray(payloads)) throw new TypeError("a batch is an array of payloads");
    const lines = payloads.map(encode);
    if (lines.some((line) => line.includes(LINE_FEED))) {
      throw new TypeError("a message in a batch can't contain a line feed: use publish()");
    }
    // The node strips one CRLF, so a CR at the end of a payload survives.
    const end = encode("\r\n");
    const body = concat(lines.flatMap((line) => [line, end]));
    const request = { path: `${this.#path}/batch`, field: "ids" };
    return this.#publish(request, body, options);
  }

  /** @type {api.Topic["set"]} */
  async set(key, value, ...rest) {
    const options = optionsOf("set", rest);
    const { ttl, lifetime } = options;
    /** @type {import("./encoding.js").Query} */
    const query = {};
    if (lifetime !== undefined) {
      if (ttl !== undefined && ttl !== null) {
        throw new TypeError("ttl and lifetime are the same option: pass one of them");
      }
      query.lifetime = duration("lifetime", lifetime);
    } else if (ttl !== undefined && ttl !== null) {
      query.lifetime = duration("ttl", ttl);
    }
    const body = encode(value);
    return this.#change({ method: "PUT", path: this.#pathOf(key), query, body }, options);
  }

  /** @type {api.Topic["remove"]} */
  async remove(key, ...rest) {
    const options = optionsOf("remove", rest);
    return this.#change({ method: "DELETE", path: this.#pathOf(key) }, options);
  }

  /** @type {api.Topic["get"]} */
  async get(key, ...rest) {
    const value = await this.#get(key, optionsOf("get", rest));
    return value && decode(value);
  }

  /** @type {api.Topic["getBytes"]} */
  async getBytes(key, ...rest) {
    return this.#get(key, optionsOf("getBytes", rest));
  }

  /** @type {api.Topic["removePrefix"]} */
  async removePrefix(prefix, ...rest) {
    const { signal } = optionsOf("removePrefix", rest);
    if (!prefixOf(prefix)) throw new TypeError("the prefix is empty, which would remove all keys");
    const request = { method: "DELETE", path: `${this.#path}/keys`, query: { prefix }, signal };
    const removal = { ...request, workMax: REMOVAL_TIME_MAX, field: "removed" };
    return (await this.#nodes.request(removal)).body.removed;
  }

  /** @type {api.Topic["entry"]} */
  async entry(key, ...rest) {
    const { signal } = optionsOf("entry", rest);
    segment(key);
    // A key is the first of those that begin with it.
    const data = await this.#listing.first(key, signal);
    return data?.key === key ? entryOf(this.name, data) : undefined;
  }

  /** @type {api.Topic["entries"]} */
  async entries(...rest) {
    const { prefix, signal } = optionsOf("entries", rest);
    const { entries } = await this.#listing.read(prefixOf(prefix), signal);
    return entries.map((data) => entryOf(this.name, data));
  }

  /** @type {api.Topic["revisions"]} */
  async revisions(key, ...rest) {
    const { limit = Infinity, signal } = optionsOf("revisions", rest);
    if (!(limit >= 1 && Math.floor(limit) === limit)) {
      throw new TypeError("limit must be a positive integer");
    }
    const found = [];
    for await (const revision of this.#revisions(key, Math.min(limit, 1000), signal)) {
      if (found.push(revision) === limit) break;
    }
    return found;
  }

  /** @type {api.Topic["restore"]} */
  async restore(key, ...rest) {
    // Ignoring it, as other methods do, would restore the wrong value.
    if (typeof rest[0] === "string") throw new TypeError("restore() takes the id as { id }");
    const { id, ...options } = optionsOf("restore", rest);
    const present = await this.entry(key, { signal: options.signal });
    const condition = present ? { ifMatch: present.id } : { ifAbsent: true };
    for await (const it of this.#revisions(key, 100, options.signal)) {
      if (!it.payload) continue;
      // A renewal, or a job that has run twice, repeats the current value.
      const repeats = it.isCurrent || (present && isEqual(it.payload, present.payload));
      if (id === undefined ? !repeats : it.id === id) {
        return this.set(key, it.payload, { ...options, ...condition, ttl: it.ttl });
      }
    }
    const wanted = id === undefined ? "earlier value" : `value with the id ${id}`;
    throw new RangeError(`the history of the key ${JSON.stringify(key)} has no ${wanted}`);
  }

  /** @type {api.Topic["exportKeys"]} */
  async exportKeys(...rest) {
    const { prefix, signal } = optionsOf("exportKeys", rest);
    return exportOf(await this.#listing.forExport(prefixOf(prefix), signal));
  }

  /** @type {api.Topic["importKeys"]} */
  async importKeys(content, ...rest) {
    const options = optionsOf("importKeys", rest);
    const prefix = prefixOf(options.prefix);
    const items = parse(content, prefix);
    return importItems(this.#nodes, this.#path, this.#listing, items, { ...options, prefix });
  }

  /** @type {api.Topic["view"]} */
  async view(...rest) {
    const { cache: file, renewals = true, signal, ...options } = optionsOf("view", rest);
    if (typeof renewals !== "boolean") throw new TypeError("renewals must be true or false");
    const [nodes, prefix] = [this.#nodes, prefixOf(options.prefix)];
    const cache = file === undefined ? undefined : new Cache(file, this.name, prefix, nodes.report);
    return View.open(nodes, this.#active, this.#pattern, { prefix, cache, renewals, signal });
  }

  /** @type {api.Topic["hold"]} */
  async hold(key, value, ...rest) {
    const { ttl = NaN, signal } = optionsOf("hold", rest);
    const held = { path: this.#pathOf(key), key, body: encode(value), ttl };
    return new Hold(this.#nodes, this.#active, held).open(signal);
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

  /** @param {string} key @param {number} limit @param {AbortSignal} [signal] */
  async *#revisions(key, limit, signal) {
    const request = { path: `${this.#path}/history/${segment(key)}`, field: "changes", signal };
    for (let after; ;) {
      const query = { limit, after };
      /** @type {{ body: any }} */
      const { body } = await this.#nodes.request({ ...request, query });
      for (const data of body.changes) yield revisionOf(data);
      if (!body.more) return;
      after = body.next;
    }
  }

  /** @param {string} key */
  #pathOf(key) {
    return `${this.#path}/keys/${segment(key)}`;
  }

  /** @param {string} key @param {api.Abortable} options @returns {Promise<Uint8Array | undefined>} */
  async #get(key, { signal }) {
    const request = { path: this.#pathOf(key), expects: BYTES, signal };
    // The status isn't enough: a wrong URL also gets 404.
    return (await this.#nodes.request({ ...request, tolerates: "no_value" })).body;
  }

  /** @param {Request} request @param {api.SetOptions} options */
  #change(request, { retry, ifMatch, ifAbsent, ...options }) {
    if (retry !== undefined && typeof retry !== "boolean") {
      throw new TypeError("the option retry must be true or false");
    }
    return this.#write(withCondition({ ...request, retry }, ifMatch, ifAbsent), options);
  }

  /** @param {Request} request @param {Uint8Array<ArrayBuffer>} body @param {api.PublishOptions} options */
  #publish(request, body, options) {
    return this.#write({ ...request, method: "POST", body }, options);
  }

  /** @param {Request} request @param {api.PublishOptions} options */
  async #write(request, options) {
    const { reach, zones, reachTimeout = 5000, idempotencyKey = randomKey(), signal } = options;
    if (reach !== undefined || zones !== undefined) {
      request.query = {
        ...request.query,
        ...(reach !== undefined && { reach }),
        ...(zones !== undefined && { zones }),
        timeout: duration("reachTimeout", reachTimeout),
      };
      request.wait = reachTimeout;
    }
    const write = { field: "id", ...request, signal };
    const { status, body } = await sendOnce(this.#nodes, write, idempotencyKey);
    const receipt = { reached: status !== ACCEPTED, at: [], lacking: [], ...body };
    if (receipt.reached) return receipt;
    const wanted = Object.entries({ reach, zones }).filter(([, count]) => count !== undefined);
    throw new ReachError(
      `the write is stored at ${receipt.at.join(", ") || "its node"}, and isn't undone, but it ` +
        `hasn't met ${wanted.map((it) => it.join("=")).join(" and ")} within ${reachTimeout} ms`,
      receipt,
      idempotencyKey,
    );
  }
}
