// A view's cache file. The Python client has the same format.
//
// It is JSON with a checksum. Writers replace it atomically, and keep what other processes have put
// there if that is newer, and from the same cluster. Files of version 0.4.1 name no cluster, and its
// clients ignore that field.
//
// A large file takes seconds to encode, merge, or decode, so the generators here work in small steps.

import { compare, hasLapsed, hasValue, isRenewal, nameOf, partsOf } from "./records.js";
import { TOMBSTONES_MAX } from "./replica.js";
import { Slicer, parseInSteps } from "./slices.js";
import { areForeign } from "./status.js";

/** @import { KeyRecord } from "./records.js" */
/** @import { Memory } from "./replica.js" */
/** @import { Steps } from "./slices.js" */

const MODULES = [
  "node:fs/promises",
  "node:path",
  "node:crypto",
  "node:url",
  "node:timers/promises",
  "node:buffer",
];
// The file is its head, the view, and a closing brace.
const HEAD = /^\{"sha256":"([0-9a-f]{64})","view":$/;
const HEAD_BYTES = '{"sha256":"","view":'.length + 64;
// One step hashes or encodes about this much, which takes around a millisecond.
const STEP_BYTES = 128 << 10;
const TEMPORARY = ".gossiper-tmp";
// A temporary file of this age was left by a process that died.
const ABANDONED = 3_600_000;

/** Its methods only warn of a failure, because a view also works without it. */
export class Cache {
  #file;
  #topic;
  #prefix;
  #warn;
  #hasWarned = false;
  /** @type {any} */
  #node;
  /** @type {Slicer | undefined} */
  #slicer;
  /**
   * The state that this cache last read or wrote. While the file has the same head, and so the same
   * checksum, a save needn't decode the file.
   * @type {{ head: string, memory: Memory } | undefined}
   */
  #known;

  /**
   * @param {string | URL} file @param {string} topic @param {string} prefix
   * @param {(warning: string) => void} warn
   */
  constructor(file, topic, prefix, warn) {
    if (!(/** @type {any} */ (globalThis).process?.versions?.node)) {
      throw new TypeError("cache works only in Node");
    }
    if (!file || !(typeof file === "string" || file instanceof URL)) {
      throw new TypeError("cache must be the path of a file");
    }
    this.#file = file;
    this.#topic = topic;
    this.#prefix = prefix;
    this.#warn = warn;
  }

  /** The CPU time that the last `save` spent on decoding and encoding, in milliseconds. */
  get cost() {
    return this.#slicer?.cost ?? 0;
  }

  /** Call this first. @returns {Promise<Memory | undefined>} */
  async load() {
    // Bundlers leave this function alone, unlike an import.
    const { getBuiltinModule } = /** @type {any} */ (globalThis).process;
    const [fs, path, crypto, url, timers, { Buffer }] = MODULES.map((it) => getBuiltinModule(it));
    this.#node = { fs, path, crypto, timers, Buffer };
    const file = path.resolve(
      this.#file instanceof URL ? url.fileURLToPath(this.#file) : this.#file,
    );
    this.#file = await fs.realpath(file).catch(() => file);
    await this.#removeAbandoned().catch(() => {});
    try {
      const memory = await this.#read(new Slicer(timers.setImmediate));
      // The caller changes its records.
      return { ...memory, records: new Map(memory.records) };
    } catch (/** @type {any} */ error) {
      if (error.code !== "ENOENT") {
        this.#warn(`ignoring the cache file ${this.#file}: ${error.message}`);
      }
      return undefined;
    }
  }

  /** Returns whether it has succeeded. @param {Memory} ours */
  async save(ours) {
    const slicer = (this.#slicer = new Slicer(this.#node.timers.setImmediate));
    const theirs = await this.#reread(slicer).catch(() => undefined);
    try {
      const memory = theirs ? await slicer.run(merged(ours, theirs)) : ours;
      const { head, body } = await slicer.run(this.#encode(memory));
      await this.#replace([head, ...body, "}\n"]);
      this.#known = { head, memory };
      this.#hasWarned = false;
      return true;
    } catch (/** @type {any} */ error) {
      if (!this.#hasWarned)
        this.#warn(`can't write the cache file ${this.#file}: ${error.message}`);
      this.#hasWarned = true;
      return false;
    }
  }

  /** @param {Slicer} slicer */
  async #reread(slicer) {
    await this.#mode();
    const handle = await this.#node.fs.open(this.#file);
    const head = this.#node.Buffer.alloc(HEAD_BYTES);
    await handle.read(head, 0, HEAD_BYTES, 0).finally(() => handle.close());
    const known = this.#known;
    return known && known.head === head.toString() ? known.memory : this.#read(slicer);
  }

  /** @param {Slicer} slicer */
  async #read(slicer) {
    await this.#mode();
    const content = await this.#node.fs.readFile(this.#file);
    const head = content.toString("latin1", 0, HEAD_BYTES);
    const memory = await slicer.run(this.#decode(head, content.subarray(HEAD_BYTES)));
    this.#known = { head, memory };
    return memory;
  }

  /** @param {Memory} memory @returns {Steps<{ head: string, body: Uint8Array[] }>} */
  *#encode({ records, position, currentAt, members, cluster }) {
    const hash = this.#node.crypto.createHash("sha256");
    /** @type {Uint8Array[]} */
    const body = [];
    const append = (/** @type {string} */ text) => {
      const bytes = this.#node.Buffer.from(text);
      hash.update(bytes);
      body.push(bytes);
    };
    const [topic, prefix] = [this.#topic, this.#prefix];
    const view = { topic, prefix, position, current_at_ms: currentAt, members, cluster, keys: [] };
    let [text, separator] = [JSON.stringify(view).slice(0, -"]}".length), ""];
    for (const record of records.values()) {
      text += separator + JSON.stringify(jsonOf(record));
      separator = ",";
      if (text.length < STEP_BYTES) continue;
      append(text);
      text = "";
      yield;
    }
    append(`${text}]}`);
    return { head: `{"sha256":"${hash.digest("hex")}","view":`, body };
  }

  /** @param {string} head @param {any} rest A `Buffer`. @returns {Steps<Memory>} */
  *#decode(head, rest) {
    const end = Math.max(0, rest.lastIndexOf("}"));
    const [body, hash] = [rest.subarray(0, end), this.#node.crypto.createHash("sha256")];
    for (let start = 0; start < end; start += STEP_BYTES) {
      hash.update(body.subarray(start, start + STEP_BYTES));
      yield;
    }
    const isClosed = rest.toString("utf8", end).trimEnd() === "}";
    if (!isClosed || HEAD.exec(head)?.[1] !== hash.digest("hex")) {
      throw new Error("it is damaged, or was edited");
    }
    const view = yield* parseInSteps(body, "keys", STEP_BYTES);
    const { topic, prefix, position, current_at_ms: currentAt, members, cluster = [], keys } = view;
    if (topic !== this.#topic || prefix !== this.#prefix) {
      throw new Error("it has another topic or prefix; give each view its own file");
    }
    const records = new Map();
    for (const { ends_ms = Infinity, inferred: isInferred, ...fields } of keys) {
      partsOf(fields.id);
      const data = { ...fields, topic };
      records.set(nameOf(data), {
        data,
        ends: ends_ms - Date.now() + performance.now(),
        isInferred,
      });
      yield;
    }
    return { records, position, currentAt, members, cluster: [...cluster] };
  }

  /** A path such as `/dev/null` must never be replaced. */
  async #mode() {
    const stats = await this.#node.fs.stat(this.#file);
    if (!stats.isFile()) throw new Error("it isn't a regular file");
    return stats.mode & 0o777;
  }

  /** @param {(string | Uint8Array)[]} content */
  async #replace(content) {
    const { fs, path, crypto } = this.#node;
    await fs.mkdir(path.dirname(this.#file), { recursive: true });
    const mode = await this.#mode().catch((error) => {
      if (error.code !== "ENOENT") throw error;
      return 0o600;
    });
    const temporary = `${this.#file}.${crypto.randomUUID()}${TEMPORARY}`;
    const handle = await fs.open(temporary, "wx", 0o600);
    try {
      try {
        await handle.chmod(mode);
        await handle.writeFile(content);
        await handle.sync();
      } finally {
        await handle.close();
      }
      await fs.rename(temporary, this.#file);
    } catch (error) {
      await fs.rm(temporary, { force: true });
      throw error;
    }
  }

  async #removeAbandoned() {
    const { fs, path } = this.#node;
    const folder = path.dirname(this.#file);
    for (const name of await fs.readdir(folder)) {
      const file = path.join(folder, name);
      if (!file.startsWith(`${this.#file}.`) || !file.endsWith(TEMPORARY)) continue;
      if ((await fs.stat(file)).mtimeMs < Date.now() - ABANDONED) await fs.rm(file);
    }
  }
}

/**
 * Of a key that only the file has, it keeps the value if the file was current more recently.
 * @param {Memory} ours @param {Memory} theirs @returns {Steps<Memory>}
 */
function* merged(ours, theirs) {
  if (areForeign(ours.cluster, theirs.cluster)) return ours;
  const [records, isBehind] = [new Map(ours.records), ours.currentAt < theirs.currentAt];
  for (const [name, other] of theirs.records) {
    const own = records.get(name);
    const hasRoom = hasValue(other) || records.size < TOMBSTONES_MAX;
    if (own) records.set(name, isBehind ? newer(other, own) : newer(own, other));
    else if (isBehind && hasRoom) records.set(name, other);
    yield;
  }
  const { cluster } = ours.cluster.length > 0 ? ours : theirs;
  return { ...ours, records, cluster, currentAt: Math.max(ours.currentAt, theirs.currentAt) };
}

/**
 * A view without renewals has the id of an early renewal, so ids don't say how long a key is held.
 * @param {KeyRecord} recent From the writer that was current more recently.
 * @param {KeyRecord} other
 */
function newer(recent, other) {
  if (recent === other) return recent;
  if (hasValue(recent) && recent.data.lifetime_ms && hasLapsed(other)) return recent;
  const record = (compare(other, recent) ?? 0) > 0 ? other : recent;
  return isRenewal(recent, other) ? { ...record, ends: Math.max(recent.ends, other.ends) } : record;
}

/** @param {KeyRecord} record */
function jsonOf({ data, ends, isInferred }) {
  const ends_ms = ends < Infinity ? Math.round(ends - performance.now() + Date.now()) : undefined;
  return { ...data, topic: undefined, expires_in_ms: undefined, ends_ms, inferred: isInferred };
}
