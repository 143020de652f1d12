// Runs the program `gossiper`, built for WASI, on a machine. Its files are apart from those of the nodes.

import { ConsoleStdout, File, OpenFile, PreopenDirectory, WASI, WASIProcExit } from "@bjorn3/browser_wasi_shim";
import { Memory } from "../machine/memory.js";
import { decode, messageOf } from "../text.js";
import { Devices, Service } from "./devices.js";

/** @import { Machine } from "../machine/machine.js" */
/** @import { Functions } from "./devices.js" */

const STDERR_CHARS_MAX = 2000;
/** The layouts of WASI's `subscription` and `event`. Both begin with the caller's tag. */
const [TAG_BYTES, TIMEOUT_OFFSET, EVENT_BYTES] = [8, 24, 32];

/**
 * Returns when the program has ended well. Otherwise, it throws an error with the program's stderr.
 * @param {WebAssembly.Module} module
 * @param {{ args: string[], code: Uint8Array, machine: Machine, functions: Functions }} options
 */
export async function runWorkbench(module, { args, code, machine, functions }) {
  const { clock } = machine;
  let stderr = "";
  const descriptors = [
    new OpenFile(new File([])),
    new ConsoleStdout(() => {}),
    new ConsoleStdout((bytes) => (stderr = (stderr + decode(bytes)).slice(-STDERR_CHARS_MAX))),
    new PreopenDirectory("/", new Map([["main.py", new File(code)]])),
    new Devices(machine, functions),
  ];
  const system = new WASI(["gossiper", ...args], [], descriptors, { debug: false });

  /** The program polls only to sleep. @param {number} at @param {number} event @param {number} _ @param {number} count */
  async function sleep(at, event, _, count) {
    const end = clock.now() + Number(memory.view.getBigUint64(at + TIMEOUT_OFFSET, true)) / 1e6;
    do await machine.wait(end - clock.now());
    while (clock.now() < end);
    memory.span(event, EVENT_BYTES).fill(0).set(memory.span(at, TAG_BYTES));
    memory.set(count, 1);
  }

  const calls = {
    ...system.wasiImport,
    /** @param {number} id @param {bigint} _precision @param {number} at */
    clock_time_get: (id, _precision, at) => memory.set64(at, clock.read(id) * 1e6),
    poll_oneoff: new WebAssembly.Suspending(sleep),
    fd_sync: new WebAssembly.Suspending((/** @type {number} */ fd) => {
      const file = system.fds[fd];
      return file instanceof Service ? file.serve() : 0;
    }),
  };
  const instance = await WebAssembly.instantiate(module, { wasi_snapshot_preview1: calls });
  const exports = /** @type {{ memory: WebAssembly.Memory, _start: Function }} */ (instance.exports);
  const memory = new Memory(exports.memory);
  system.inst = { exports };
  try {
    await WebAssembly.promising(exports._start)();
  } catch (error) {
    const isOwn = error instanceof WASIProcExit || error instanceof WebAssembly.RuntimeError;
    throw isOwn ? new Error(stderr.trim() || messageOf(error)) : error;
  }
}
