// What other runtimes lack, or do differently.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { PACKAGE, test } from "./cluster.js";

/** Runs a module in a process of its own, and returns its output. */
async function run(program, variables) {
  const words = ["--input-type=module", "--eval", program];
  const options = { cwd: PACKAGE, env: { ...process.env, ...variables } };
  return (await promisify(execFile)(process.execPath, words, options)).stdout.trim();
}

test("a write names no cache mode that Cloudflare Workers refuse", async (cluster) => {
  const topic = cluster.client(await cluster.node()).topic("t");
  const [{ fetch }, modes] = [globalThis, new Set()];
  cluster.cleanups.push(() => (globalThis.fetch = fetch));
  globalThis.fetch = (url, request) => {
    modes.add(`${request.method} ${request.cache}`);
    return fetch(url, request);
  };
  await topic.set("k", "v");
  await topic.get("k");
  assert.deepEqual([...modes], ["PUT undefined", "GET no-store"]);
});

test("the client loads without the globals that Jest's jsdom lacks", async () => {
  const program = `
    for (const name of ["TextEncoder", "TextDecoder", "fetch", "Response", "ReadableStream"]) {
      delete globalThis[name];
    }
    const { Gossiper } = await import("gossiper");
    console.log(new Gossiper("http://127.0.0.1:8080").topic("flags").name);`;
  assert.equal(await run(program), "flags");
});
