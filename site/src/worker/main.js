// The worker. It runs a single job, and talks to the page through the port in its first message.

import gate from "built:gate.wasm";
import trampoline from "built:trampoline.wasm";
import { argumentsOf } from "../commands.js";
import { Clock } from "../machine/clock.js";
import { Refusal } from "../machine/errors.js";
import { FileSystem, HOME, LIBRARY } from "../machine/files.js";
import { Launcher, makeBaseImage } from "../machine/launcher.js";
import { Machine } from "../machine/machine.js";
import { encode, messageOf } from "../text.js";
import { runWorkbench } from "./workbench.js";

/** @import { Downloads, Ending, FromWorker, Job, News, Request, ToWorker } from "../protocol.js" */
/** @import { Functions } from "./devices.js" */

/** The time between two signs of life, in ms. */
const PULSE = 100;
/** The time between two reports of progress within a phase, in ms. The checker has hundreds, and the page would draw each one. */
const PROGRESS_EVERY = 500;

/** @type {(message: FromWorker) => void} */
let post;
/** @type {Awaited<ReturnType<typeof boot>>} */
let runtime;
/** @type {Request[]} */
const requests = [];
let isStopped = false;
let lastPulse = 0;
let lastProgress = { phase: "", at: 0 };
const loop = new MessageChannel();

/** Gives a sign of life, and lets the page's messages in. A timer would be slowed down in a hidden tab. @returns {Promise<void> | void} */
function pulse() {
  if (isStopped) throw new Error("stopped");
  if (Math.abs(Date.now() - lastPulse) < PULSE) return;
  lastPulse = Date.now();
  post({ kind: "alive" });
  return new Promise((resume) => {
    loop.port1.onmessage = () => resume();
    loop.port2.postMessage(null);
  });
}

/** @param {News} news */
function tell(news) {
  if (news.kind === "progress") {
    const [phase, at] = [news.phase, Date.now()];
    if (phase === lastProgress.phase && Math.abs(at - lastProgress.at) < PROGRESS_EVERY) return;
    lastProgress = { phase, at };
  }
  post({ kind: "news", news });
}

/** @param {Blob} file */
const unpack = (file, type = "application/wasm") => new Response(file.stream().pipeThrough(new DecompressionStream("gzip")), { headers: { "Content-Type": type } });

/** @param {Downloads} downloads */
async function boot(downloads) {
  const [python, gossiper, library] = await Promise.all([
    WebAssembly.compileStreaming(unpack(downloads.python)),
    WebAssembly.compileStreaming(unpack(downloads.gossiper)),
    unpack(downloads.library, "application/zip").bytes(),
  ]);
  const modules = { python, gate: new WebAssembly.Module(gate), trampoline: new WebAssembly.Module(trampoline) };
  const image = await makeBaseImage(new Machine(modules, new FileSystem({ [LIBRARY]: library }), new Clock(false), pulse));
  return { gossiper, library, modules, image };
}

/** @param {Job} job @returns {Promise<Ending>} */
async function run(job) {
  const code = encode(job.code);
  const files = new FileSystem({ [LIBRARY]: runtime.library, [`${HOME}/main.py`]: code });
  const machine = new Machine(runtime.modules, files, new Clock(job.command === "play"), pulse);
  const launcher = new Launcher(machine, runtime.image);
  /** @type {Ending} */
  let ending = { kind: "stopped" };
  /** @type {Functions} */
  const functions = {
    prepare: (args, environment) => launcher.prepare(args, environment),
    fork: (args) => launcher.fork(args),
    status: (id) => machine.processes.get(id)?.exitCode,
    cpu: (id) => machine.processes.get(id)?.cpuTime,
    kill: (id) => machine.kill(id),
    request: () => requests.shift(),
    answer: (id, status, body) => post({ kind: "answer", id, status, body }),
    news: tell,
    end: (result) => void (ending = result),
  };
  try {
    await runWorkbench(runtime.gossiper, { args: argumentsOf(job), code, machine, functions });
  } catch (error) {
    if (!isStopped) ending = { kind: error instanceof Refusal ? "refused" : "crashed", reason: messageOf(error) };
  }
  if (machine.hasThreads) tell({ kind: "threads" });
  return ending;
}

/** @param {ToWorker} message */
async function handle(message) {
  if (message.kind === "boot") {
    if (!runtime) {
      runtime = await boot(message.downloads);
      self.postMessage(runtime);
    }
    post({ kind: "booted" });
  } else if (message.kind === "run") post({ kind: "ended", ending: await run(message.job) });
  else if (message.kind === "request") requests.push(message.request);
  else isStopped = true;
}

self.onmessage = ({ data: kept, ports: [port] }) => {
  runtime = kept;
  post = (message) => port.postMessage(message);
  post({ kind: "alive" });
  port.onmessage = ({ data }) => handle(data).catch((error) => post({ kind: "broken", reason: messageOf(error) }));
};
