// The folder /dev, through which gossiper's `testbed/os/browser` reaches the machine.

import { ConsoleStdout, Fd, PreopenDirectory, wasi } from "@bjorn3/browser_wasi_shim";
import { Pipe } from "../machine/files.js";
import { decode, encode } from "../text.js";

/** @import { Machine } from "../machine/machine.js" */
/** @typedef {Record<string, (...values: any[]) => unknown>} Functions */

const WOULD_BLOCK = { ret: wasi.ERRNO_AGAIN, data: new Uint8Array() };

/** The host's end of a node's stdin, stdout, or stderr. */
class PipeEnd extends Fd {
  /** @param {Pipe} pipe @param {boolean} isStdin */
  constructor(pipe, isStdin) {
    super();
    this.pipe = pipe;
    this.isStdin = isStdin;
  }

  /** @param {number} size */
  fd_read(size) {
    return this.pipe.isReady ? { ret: 0, data: this.pipe.read(size) } : WOULD_BLOCK;
  }

  /** @param {Uint8Array} data */
  fd_write(data) {
    this.pipe.write(data);
    return { ret: 0, nwritten: data.length };
  }

  fd_close() {
    this.pipe.isClosed = true;
    if (!this.isStdin) this.pipe.read(Infinity);
    return 0;
  }
}

/** The program writes a request, is suspended in `fsync` while the request is served, and reads the answer. */
export class Service extends Fd {
  #serve;
  /** @type {Uint8Array} */
  #data = WOULD_BLOCK.data;

  /** @param {(request: Uint8Array) => Promise<Uint8Array | void>} serve */
  constructor(serve) {
    super();
    this.#serve = serve;
  }

  /** @param {Uint8Array} data */
  fd_write(data) {
    this.#data = data;
    return { ret: 0, nwritten: data.length };
  }

  async serve() {
    this.#data = (await this.#serve(this.#data)) ?? WOULD_BLOCK.data;
  }

  /** @param {number} size */
  fd_read(size) {
    const data = this.#data.subarray(0, size);
    this.#data = this.#data.subarray(size);
    return { ret: 0, data };
  }
}

export class Devices extends PreopenDirectory {
  /** @param {Machine} machine @param {Functions} functions What the program can call through /dev/worker. */
  constructor(machine, functions) {
    super("/dev", new Map());
    this.machine = machine;
    this.functions = functions;
  }

  /** @param {number} _flags @param {string} path */
  path_open(_flags, path) {
    const device = this.#open(path.split("/"));
    return { ret: device ? 0 : wasi.ERRNO_NOENT, fd_obj: device };
  }

  /** @param {string[]} path */
  #open([kind, id, number]) {
    if (kind === "null") return new ConsoleStdout(() => {});
    if (kind === "poll") return new Service((time) => this.machine.wait(new DataView(time.buffer).getFloat64(0, true)));
    if (kind === "worker") return new Service((request) => this.#call(JSON.parse(decode(request))));
    const pipe = this.machine.processes.get(Number(id))?.pipes[Number(number)];
    return pipe instanceof Pipe ? new PipeEnd(pipe, number === "0") : null;
  }

  /** @param {[string, ...unknown[]]} request */
  async #call([name, ...values]) {
    return encode(JSON.stringify((await this.functions[name](...values)) ?? null));
  }
}
