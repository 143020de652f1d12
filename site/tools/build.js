// Builds the site into target/site/public.

import { mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { EXPORTS, trampolineIn } from "../src/machine/cpython.js";
import { bundle, PLAY } from "./bundle.js";
import { buildManual } from "./manual.js";
import { compressed, gate, library, licenses, sha256, story, workbench } from "./parts.js";
import { PUBLIC, PYODIDE, readText, ROOT, SITE } from "./paths.js";
import { allSteps } from "./steps.js";
import { withOnlyExports } from "./wasm.js";

const stageScript = await bundle("stage/main.js");
/** @param {string} script */
const hashSource = (script) => `'sha256-${sha256(script).toString("base64")}'`;
/**
 * The page loads only the site's files, and can't turn a text into HTML. CodeMirror adds its styles inline. The stage is a
 * frame from a blob, and so inherits this policy.
 */
const POLICY = `default-src 'none'; script-src 'self' ${hashSource(stageScript)}; style-src 'self' 'unsafe-inline'; img-src 'self' data:; ` +
  "connect-src 'self'; frame-src 'self' blob:; base-uri 'none'; form-action 'none'; require-trusted-types-for 'script'; trusted-types 'none'";

/** @type {Map<string, string | Uint8Array>} */
const site = new Map();

/** The name gets a hash, so that no cache mixes the files of two versions. @param {string} name @param {string | Uint8Array} content */
function add(name, content) {
  const url = name.replace(".", `-${sha256(content).toString("hex", 0, 5)}.`);
  site.set(url, content);
  return { url, bytes: Buffer.byteLength(content) };
}

/** @param {string} policy */
const policyTag = (policy) => `<meta http-equiv="Content-Security-Policy" content="${policy}">`;

/** @param {string} text @param {Record<string, string>} replacements */
function filled(text, replacements) {
  for (const [old, fresh] of Object.entries(replacements)) {
    if (!text.includes(old)) throw new Error(`the page no longer has ${old}`);
    text = text.replaceAll(old, () => fresh);
  }
  return text;
}

async function sandboxPage() {
  const script = await bundle("worker/sandbox.js");
  const policy = `default-src 'none'; script-src ${hashSource(script)} 'wasm-unsafe-eval'; worker-src blob:`;
  return `<!doctype html><meta charset="utf-8">${policyTag(policy)}<title>Sandbox</title><script>${script}</script>\n`;
}

/** One file, so that the page can keep it in memory. The page around the frame has the landmark `main`. */
const stagePage = async () => filled(readText(PLAY, "page.html"), {
  "<main": "<div",
  "</main>": "</div>",
  "<title>": `${policyTag(POLICY)}\n<title>`,
  '<link rel="stylesheet" href="play.css">': `<style>${await bundle("stage/stage.css")}</style>`,
  ' src="main.js">': `>${stageScript}`,
});

const program = workbench();
const trampoline = Buffer.from(trampolineIn(readText(PYODIDE, "pyodide.asm.mjs")), "hex");
const files = {
  // For a name that ends in .gz, some hosts would let the browser unpack the file.
  python: add("python.bin", await compressed(withOnlyExports(readFileSync(join(PYODIDE, "pyodide.asm.wasm")), EXPORTS))),
  library: add("library.bin", await compressed(await library())),
  gossiper: add("gossiper.bin", await compressed(program)),
  worker: add("worker.js", await bundle("worker/main.js", { "gate.wasm": await gate(), "trampoline.wasm": trampoline })),
  story: add("story.json", await story(program)),
  sandbox: add("sandbox.html", await sandboxPage()),
  stage: add("stage.html", await stagePage()),
};
const steps = allSteps();
site.set("licenses.txt", await licenses());
site.set("index.html", filled(readText(SITE, "src/page/index.html"), {
  "{{policy}}": POLICY,
  "{{version}}": /^version = "(.*)"/m.exec(readText(ROOT, "Cargo.toml"))?.[1] ?? "",
  "{{logo}}": add("logo.svg", readText(SITE, "src/page/logo.svg")).url,
  "{{load}}": add("load.svg", readText(ROOT, "docs/learn/figures/load.svg")).url,
  "{{style}}": add("page.css", await bundle("page/page.css")).url,
  "{{script}}": add("page.js", await bundle("page/main.js", { "files.json": JSON.stringify(files), "steps.json": JSON.stringify(steps) })).url,
}));

rmSync(PUBLIC, { recursive: true, force: true });
mkdirSync(PUBLIC, { recursive: true });
for (const [name, content] of site) writeFileSync(join(PUBLIC, name), content);
await buildManual(join(PUBLIC, "manual"));
console.log(`The site is in ${PUBLIC}`);
