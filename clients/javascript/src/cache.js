// A view's cache file. The Python client has the same format.
//
// It is JSON with a checksum. Writers replace it atomically, and keep what other processes have put
// there if that is newer, and from the same cluster. Files of version 0.4.1 name no cluster, and its
// clients ignore that field.

import { compare, hasLapsed, hasValue, isRenewal, nameOf, partsOf } from "./records.js";
import { TOMBSTONES_MAX } from "./replica.js";
import { areForeign } from "./status.js";

/** @import { KeyRecord } from "./records.js" */
/** @import { Memory } from "./replica.js" */

// A variable keeps bundlers from looking for these modules when they build for a browser.
const MODULES = ["node:fs/promises", "node:path", "node:crypto", "node:url"];
const FRAME = /^\{"sha256":"([0-9a-f]{64})","view":(.*)\}\s*$/s;
const TEMPORARY = ".gossiper-tmp";
// A temporary file of this age was left by a process that died.
const ABANDONED = 3_600_000;

/** Its methods only warn of a failure, because a view also works without it. */
export class Cache {
  /** The CPU time that the last `save` spent on decoding and encoding, in milliseconds. */
  cost = 0;
  #file;
  #topic;
  #prefix;
  #warn;
  #hasWarned = false;
  /** @type {any} */
  #node;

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

  /** Call this first. @returns {Promise<Memory | undefined>} */
  async load() {
    const [fs, path, crypto, url] = await Promise.all(
      MODULES.map((name) => import(/* webpackIgnore: true */ /* @vite-ignore */ name)),
    );
    this.#node = { fs, path, crypto };
    const file = path.resolve(
      this.#file instanceof URL ? url.fileURLToPath(this.#file) : this.#file,
    );
    this.#file = await fs.realpath(file).catch(() => file);
    await this.#removeAbandoned().catch(() => {});
    try {
      return await this.#read();
    } catch (/** @type {any} */ error) {
      if (error.code !== "ENOENT") {
        this.#warn(`ignoring the cache file ${this.#file}: ${error.message}`);
      }
      return undefined;
    }
  }

  /** Returns whether it has succeeded. @param {Memory} ours */
  async save(ours) {
    this.cost = 0;
    const theirs = await this.#read().catch(() => undefined);
    try {
      const content = this.#timed(() => this.#encode(theirs ? merged(ours, theirs) : ours));
      await this.#replace(content);
      this.#hasWarned = false;
      return true;
    } catch (/** @type {any} */ error) {
      if (!this.#hasWarned)
        this.#warn(`can't write the cache file ${this.#file}: ${error.message}`);
      this.#hasWarned = true;
      return false;
    }
  }

  /** @returns {Promise<Memory>} */
  async #read() {
    await this.#mode();
    const content = await this.#node.fs.readFile(this.#file, "utf8");
    return this.#timed(() => this.#decode(content));
  }

  /**
   * Adds the CPU time of synchronous work to `cost`.
   * @template T @param {() => T} work
   */
  #timed(work) {
    const { process } = /** @type {any} */ (globalThis);
    const before = process.cpuUsage();
    const result = work();
    const { user, system } = process.cpuUsage(before);
    this.cost += (user + system) / 1000;
    return result;
  }

  /** @param {Memory} memory */
  #encode({ records, position, currentAt, members, cluster }) {
    const body = JSON.stringify({
      topic: this.#topic,
      prefix: this.#prefix,
      position,
      current_at_ms: currentAt,
      members,
      cluster,
      keys: [...records.values()].map(jsonOf),
    });
    return `{"sha256":"${this.#digest(body)}","view":${body}}\n`;
  }

  /** @param {string} content @returns {Memory} */
  #decode(content) {
    const [, digest, body] = FRAME.exec(content) ?? [];
    if (!body || this.#digest(body) !== digest) throw new Error("it is damaged, or was edited");
    const view = JSON.parse(body);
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
    }
    return { records, position, currentAt, members, cluster: [...cluster] };
  }

  /** @param {string} body */
  #digest(body) {
    return this.#node.crypto.createHash("sha256").update(body).digest("hex");
  }

  /** A path such as `/dev/null` must never be replaced. */
  async #mode() {
    const stats = await this.#node.fs.stat(this.#file);
    if (!stats.isFile()) throw new Error("it isn't a regular file");
    return stats.mode & 0o777;
  }

  /** @param {string} content */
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
 * @param {Memory} ours @param {Memory} theirs @returns {Memory}
 */
function merged(ours, theirs) {
  if (areForeign(ours.cluster, theirs.cluster)) return ours;
  const [records, isBehind] = [new Map(ours.records), ours.currentAt < theirs.currentAt];
  for (const [name, other] of theirs.records) {
    const own = records.get(name);
    const hasRoom = hasValue(other) || records.size < TOMBSTONES_MAX;
    if (own) records.set(name, isBehind ? newer(other, own) : newer(own, other));
    else if (isBehind && hasRoom) records.set(name, other);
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
  if (hasValue(recent) && recent.data.lifetime_ms && hasLapsed(other)) return recent;
  const record = (compare(other, recent) ?? 0) > 0 ? other : recent;
  return isRenewal(recent, other) ? { ...record, ends: Math.max(recent.ends, other.ends) } : record;
}

/** @param {KeyRecord} record */
function jsonOf({ data, ends, isInferred }) {
  const ends_ms = ends < Infinity ? Math.round(ends - performance.now() + Date.now()) : undefined;
  return { ...data, topic: undefined, expires_in_ms: undefined, ends_ms, inferred: isInferred };
}
