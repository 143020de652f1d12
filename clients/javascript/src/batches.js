// Writes any number of changes to a topic's keys, in as few requests as possible.

import { addDoubt, isInDoubt, plainMessage } from "./doubt.js";
import { concat, duration, encode, segment } from "./encoding.js";
import { GossiperError, RefusedError, UnavailableError } from "./errors.js";
import { randomKey, sendOnce } from "./writes.js";

/** @import { Nodes, Request } from "./nodes.js" */

/**
 * @typedef {object} Write
 * @property {string} key
 * @property {Uint8Array<ArrayBuffer>} [payload] Without a payload, the write removes the key.
 * @property {number} [ttl]
 */

// A node's limits for one batch.
const LINES_MAX = 10_000;
const BYTES_MAX = 16 << 20;
// After a batch was too large, the next ones are this many times smaller. Two such steps lead from
// the largest batch to nginx's default limit.
const SHRINK = 4;
const TOO_LARGE = 413;
// A URL can't name these keys, so they always go in a batch.
const DOTS = [".", ".."];
/** It is made on first use, because Jest's jsdom lacks the class. @type {TextDecoder | undefined} */
let strictDecoder;

/**
 * Stores the values in their order, and then the removals. No key may come twice.
 *
 * It stops at the first write that fails. The error then says how far the job has come, followed
 * by `rerun`, which tells the user what another run of the job would do.
 * @param {Nodes} nodes @param {string} path @param {Write[]} writes
 * @param {string} rerun @param {AbortSignal} [signal]
 */
export async function writeAll(nodes, path, writes, rerun, signal) {
  const ordered = [...writes.filter((it) => it.payload), ...writes.filter((it) => !it.payload)];
  const job = new Job(nodes, path, ordered, signal);
  try {
    await job.run();
  } catch (error) {
    const note = `${job.progress}; ${rerun}`;
    if (error instanceof GossiperError && error !== signal?.reason) {
      throw explained(error, note, job.isInDoubt);
    }
    // The caller expects the signal's own reason.
    nodes.warn(note);
    throw error;
  }
}

/** Sends one request at a time, so that no removal overtakes a value. */
class Job {
  #nodes;
  #path;
  #writes;
  #signal;
  #done = 0;
  /** The writes before this index were in a request that may still take effect. */
  #doubted = 0;
  #bytesMax = BYTES_MAX;
  #hasWarned = false;
  /** A node remembers it for each key, so it recognizes a write in a smaller batch, too. */
  #idempotencyKey = randomKey();

  /** @param {Nodes} nodes @param {string} path @param {Write[]} writes @param {AbortSignal} [signal] */
  constructor(nodes, path, writes, signal) {
    this.#nodes = nodes;
    this.#path = path;
    this.#writes = writes;
    this.#signal = signal;
  }

  get progress() {
    return `stopped after at least ${this.#done} of ${this.#writes.length} changes`;
  }

  /** Whether a write that doesn't count as done may still take effect. */
  get isInDoubt() {
    return this.#done < this.#doubted;
  }

  async run() {
    while (this.#done < this.#writes.length) {
      const lines = this.#nextLines();
      if (lines.length < this.#writes.length) {
        this.#warn(`a request has at most ${LINES_MAX} changes and ${BYTES_MAX >> 20} MiB`);
      }
      if (lines.length === 1) await this.#sendOne();
      else await this.#sendBatch(lines);
    }
  }

  /** Returns at least one line, however small the limit is. */
  #nextLines() {
    const end = Math.min(this.#done + LINES_MAX, this.#writes.length);
    const lines = [];
    for (let [index, size] = [this.#done, 0]; index < end; index++) {
      const line = lineOf(this.#writes[index]);
      size += line.length;
      if (lines.length > 0 && size > this.#bytesMax) break;
      lines.push(line);
    }
    return lines;
  }

  /**
   * If the batch doesn't get through, but a smaller one may, it only lowers the limit.
   * @param {Uint8Array[]} lines
   */
  async #sendBatch(lines) {
    const body = concat(lines);
    try {
      const path = `${this.#path}/keys`;
      await this.#send({ method: "POST", path, body, field: "ids" }, lines.length);
      this.#done += lines.length;
    } catch (error) {
      if (error instanceof RefusedError && error.status === TOO_LARGE) {
        this.#bytesMax = body.length / SHRINK;
        this.#warn(`a request of ${body.length} bytes is too large (${plainMessage(error)})`);
      } else if (error instanceof UnavailableError) {
        // A slow link, or a proxy that hangs up on large bodies, looks like an outage. So does any
        // refusal of a proxy in a browser. If a single change gets through right away, it was none.
        await this.#sendOne(0);
        this.#bytesMax = body.length / SHRINK;
        this.#warn(`a request of ${body.length} bytes has failed (${plainMessage(error)})`);
      } else {
        throw error;
      }
    }
  }

  /**
   * The body of these routes is no larger than the value.
   * @param {number} [retryFor]
   */
  async #sendOne(retryFor) {
    const write = this.#writes[this.#done];
    const { key, payload: body, ttl } = write;
    if (DOTS.includes(key)) {
      const path = `${this.#path}/keys`;
      await this.#send({ method: "POST", path, body: lineOf(write), field: "ids", retryFor });
    } else {
      const [method, path] = [body ? "PUT" : "DELETE", `${this.#path}/keys/${segment(key)}`];
      const query = ttl ? { lifetime: duration("ttl", ttl) } : {};
      const request = { method, path, query, body, field: "id", retryFor };
      await this.#send(request);
    }
    this.#done++;
  }

  /** Sends a request that has the next `count` writes. @param {Request} request */
  async #send(request, count = 1) {
    try {
      await sendOnce(this.#nodes, { ...request, signal: this.#signal }, this.#idempotencyKey);
    } catch (error) {
      if (isInDoubt(error)) this.#doubted = Math.max(this.#doubted, this.#done + count);
      throw error;
    }
  }

  /** @param {string} reason */
  #warn(reason) {
    if (this.#hasWarned) return;
    this.#hasWarned = true;
    this.#nodes.warn(
      `${reason}, so the keys are written in several requests. ` +
        "If this job is interrupted, agents can apply a part of the changes",
    );
  }
}

/** @param {Write} write */
function lineOf({ key, payload, ttl }) {
  const change = payload ? fieldsOf(payload) : { removed: true };
  const line = { key, ...change, lifetime_ms: ttl };
  return encode(`${JSON.stringify(line)}\n`);
}

/** @param {Uint8Array} payload */
function fieldsOf(payload) {
  // JSON takes six bytes for most control characters.
  const isCostly = (/** @type {number} */ byte) => byte < 32 && ![8, 9, 10, 12, 13].includes(byte);
  strictDecoder ??= new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });
  try {
    if (!payload.some(isCostly)) return { payload: strictDecoder.decode(payload) };
  } catch {
    // The payload isn't UTF-8.
  }
  return { payload_base64: payload.toBase64() };
}

/**
 * Returns a copy with the same class and fields. Other requests may share the original.
 * @param {GossiperError} error @param {string} note @param {boolean} hasDoubt
 */
function explained(error, note, hasDoubt) {
  const copy = Reflect.construct(
    Error,
    [`${note}: ${plainMessage(error)}`, { cause: error }],
    error.constructor,
  );
  if (hasDoubt) addDoubt(copy);
  return Object.assign(copy, error);
}
