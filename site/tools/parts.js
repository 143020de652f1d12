// Makes the parts of the site that aren't scripts.

import { execFileSync } from "node:child_process";
import { createHash } from "node:crypto";
import { existsSync, mkdirSync, readdirSync, readFileSync, renameSync, writeFileSync } from "node:fs";
import { homedir } from "node:os";
import { join } from "node:path";
import { gzipSync } from "node:zlib";
import { File, OpenFile, PreopenDirectory, WASI } from "@bjorn3/browser_wasi_shim";
import { SESSIONS } from "../src/page/scenes.js";
import { decode } from "../src/text.js";
import { ASSETS } from "./bundle.js";
import { PYODIDE, readText, ROOT, SITE, WORK } from "./paths.js";

const TARGET = "wasm32-wasip1";

/** @param {string | Uint8Array} content */
export const sha256 = (content) => createHash("sha256").update(content).digest();

/** @param {string} program @param {string[]} args */
const run = (program, ...args) => execFileSync(program, args, { cwd: ROOT, encoding: "utf8", maxBuffer: Infinity, stdio: ["ignore", "pipe", "inherit"] });

/** Keeps a slow result for later builds. @param {string | Uint8Array} input @param {() => Promise<Uint8Array | string>} make */
async function cached(input, make) {
  const file = join(WORK, "cache", sha256(input).toString("hex"));
  if (!existsSync(file)) {
    mkdirSync(join(WORK, "cache"), { recursive: true });
    writeFileSync(`${file}.new`, await make());
    renameSync(`${file}.new`, file);
  }
  return readFileSync(file);
}

/** Many hosts compress no wasm, so the worker unpacks the large files itself. @param {Uint8Array} bytes */
export const compressed = (bytes) => cached(bytes, async () => gzipSync(bytes));

/** The workbench for WASI. The variable GOSSIPER_WASM names one that is built already. */
export function workbench() {
  if (process.env.GOSSIPER_WASM) return readFileSync(process.env.GOSSIPER_WASM);
  if (!existsSync(run("rustc", "--print=target-libdir", `--target=${TARGET}`).trim())) run("rustup", "target", "add", TARGET);
  // The site is published, so it shouldn't name the builder's home folder.
  const flags = JSON.stringify([`--remap-path-prefix=${process.env.CARGO_HOME ?? join(homedir(), ".cargo")}=cargo`]);
  const target = [`--target=${TARGET}`, `--target-dir=${join(WORK, "cargo")}`, `--config=target.${TARGET}.rustflags=${flags}`];
  run("cargo", "build", "--locked", "--package=gossiper", "--bin=gossiper", "--profile=site", ...target);
  return readFileSync(join(WORK, "cargo", TARGET, "site/gossiper.wasm"));
}

export function library() {
  const script = readText(SITE, "tools/library.py");
  return cached(script + readText(PYODIDE, "package.json"), async () => {
    const python = await (await import("pyodide")).loadPyodide();
    python.runPython(script);
    return python.FS.readFile("/tmp/library.zip");
  });
}

export function gate() {
  const text = readText(SITE, "src/machine/gate.wat");
  return cached(text, async () => (await (await import("wabt")).default()).parseWat("gate.wat", text).toBinary({}).buffer);
}

/** The recordings of the story, by name, as JSON. @param {Uint8Array<ArrayBuffer>} program */
export async function story(program) {
  const module = await WebAssembly.compile(program);
  const recordings = SESSIONS.map(async ({ name }) => [name, await recording(module, `${name}.play`)]);
  return JSON.stringify(Object.fromEntries(await Promise.all(recordings)));
}

/** The workbench gives the messages of a saved session their meanings. @param {WebAssembly.Module} program @param {string} name */
async function recording(program, name) {
  const output = new File([]);
  const folder = new PreopenDirectory("/", new Map([[name, new File(readFileSync(join(SITE, "story", name)))]]));
  const files = [new File([]), output, output].map((it) => new OpenFile(it));
  const system = new WASI(["gossiper", "recording", name], [], [...files, folder], { debug: false });
  const instance = await WebAssembly.instantiate(program, { wasi_snapshot_preview1: system.wasiImport });
  if (system.start(/** @type {any} */ (instance)) !== 0) throw new Error(decode(output.data));
  return JSON.parse(decode(output.data));
}

/** The licenses of gossiper, of Pyodide, and of all packages and crates in the site. */
export async function licenses() {
  const rule = "=".repeat(80);
  /** @param {string} title @param {string} folder @param {RegExp} pattern */
  const texts = (title, folder, pattern = /^licen[sc]e/i) =>
    readdirSync(folder).filter((it) => pattern.test(it)).map((it) => [rule, `${title}: ${it}`, rule, readText(folder, it)].join("\n"));
  const packages = Object.entries(JSON.parse(readText(SITE, "package-lock.json")).packages).filter(([path, { dev }]) => path && !dev);
  const runtimes = `Pyodide ${JSON.parse(readText(PYODIDE, "package.json")).version} and Rust's runtime`;
  return [
    ...texts(runtimes, join(SITE, "licenses"), /^NOTICE/),
    ...texts("gossiper", ROOT),
    ...texts(runtimes, join(SITE, "licenses"), /^(?!NOTICE)/),
    ...texts("uPlot", join(ASSETS, "uplot")),
    ...packages.flatMap(([path, { version }]) => texts(`${path.replace("node_modules/", "")} ${version}`, join(SITE, path))),
    await cached(readText(ROOT, "Cargo.lock"), async () => run("python3", "-B", "packaging/notices.py", TARGET, "gossiper")),
  ].join("\n");
}
