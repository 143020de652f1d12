// The client's token and its private CA, which may come from files that change.

import { header, textOf } from "./encoding.js";
import { certificatesOf } from "./tls.js";
import { PrivateAgent } from "./transport.js";

/** @typedef {"tokenFile" | "caFile"} FileOption */

export class Credentials {
  /** @type {Record<string, string>} */
  headers = {};
  /** It rises whenever a file has another content. */
  revision = 0;
  /** The token comes from a file that isn't a pipe. */
  canGetNewToken = false;
  /** The last one counts. Streams may still use the others. @type {PrivateAgent[]} */
  #cas = [];
  /** @type {{ option: FileOption, path: string | URL, text?: string }[]} */
  #files = [];
  /** @type {Promise<void> | undefined} */
  #reading;

  /** @param {import("../types.js").Options} options */
  constructor(options) {
    if (options.token !== undefined) this.#setToken(options.token);
    if (options.ca !== undefined) this.#cas.push(new PrivateAgent(certificatesOf(options.ca)));
    for (const name of /** @type {const} */ (["token", "ca"])) {
      const option = /** @type {const} */ (`${name}File`);
      const path = options[option];
      if (path === undefined) continue;
      if (options[name] !== undefined) throw new TypeError(`use ${name} or ${option}, not both`);
      if (!(/** @type {any} */ (globalThis).process?.versions?.node)) {
        throw new TypeError(`${option} works only in Node`);
      }
      if (!path || !(typeof path === "string" || path instanceof URL)) {
        throw new TypeError(`${option} must be the path of a file`);
      }
      this.#files.push({ option, path });
    }
  }

  get ca() {
    return this.#cas.at(-1);
  }

  get isLoaded() {
    return this.#files.every(({ text }) => text !== undefined);
  }

  /** Reads the files. After the first time, a file that is half written keeps its last content. */
  load() {
    return (this.#reading ??= this.#read().finally(() => (this.#reading = undefined)));
  }

  close() {
    for (const ca of this.#cas) ca.close();
  }

  async #read() {
    for (const file of this.#files) {
      try {
        const fs = /** @type {any} */ (globalThis).process.getBuiltinModule("node:fs/promises");
        // A pipe can be read only once.
        const isFile = (await fs.stat(file.path)).isFile();
        if (file.text !== undefined && !isFile) continue;
        this.canGetNewToken ||= isFile && file.option === "tokenFile";
        const text = textOf(await fs.readFile(file.path));
        if (text === file.text) continue;
        if (file.option === "caFile") this.#cas.push(new PrivateAgent(certificatesOf(text)));
        else this.#setToken(text);
        file.text = text;
        this.revision++;
      } catch (/** @type {any} */ error) {
        if (file.text !== undefined) continue;
        throw new TypeError(`${file.option}: can't use ${file.path}: ${error.message}`, {
          cause: error,
        });
      }
    }
  }

  /** @param {string} token */
  #setToken(token) {
    this.headers = { authorization: `Bearer ${header("a token", token?.trim?.())}` };
  }
}
