// The examples in the README, with the client installed from an archive.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import { test as testWithoutTimeout } from "node:test";
import { promisify } from "node:util";
import { PACKAGE, test } from "./cluster.js";
import { projectWithPackedClient } from "./packed.js";

const README = readFileSync(`${PACKAGE}README.md`, "utf8");
const EXAMPLES = [...README.matchAll(/```js\n(.*?)```/gs)].map(([, code]) => code);
const project = projectWithPackedClient({ type: "module" });
const run = (program, ...flags) => promisify(execFile)(program, flags, { cwd: project });

function write(name, code) {
  writeFileSync(`${project}/${name}`, code);
  return name;
}

test("the examples in the README run", async (cluster) => {
  const nodes = await cluster.nodes(2);
  for (const example of EXAMPLES) {
    const code = example.replace(/http:\/\/127.0.0.1:808(\d)/g, (_, number) => nodes[number].url);
    const running = run(process.execPath, write("example.js", code));
    // If the test times out, this shows which example hangs, and its warnings.
    cluster.cleanups.push(() => running.child.kill() && running.catch(report(code)));
    const { stdout } = await running;
    assert.equal(stdout, code.match(/(?<=console.log.* \/\/ ).*\n/g).join(""));
  }
});

function report(code) {
  return ({ stdout, stderr }) => console.error(`This example hangs:\n${code}\n${stdout}${stderr}`);
}

// This is slow, and doesn't depend on the version of Node.
const skip = Boolean(process.env.SKIP_TYPES);
testWithoutTimeout("the examples in the README have correct types", { skip }, async () => {
  const files = EXAMPLES.map((code, index) => write(`example${index}.ts`, code));
  const flags = ["--strict", "--noEmit", "--skipDefaultLibCheck", "--module", "nodenext"];
  flags.push("--target", "es2022", "--skipLibCheck");
  flags.push("--typeRoots", `${PACKAGE}node_modules/@types`, "--types", "node");
  await run(`${PACKAGE}node_modules/.bin/tsc`, ...flags, ...files);
});
