// What other runtimes lack, or do differently.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createSecureServer } from "node:http2";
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

// With HTTP/2, a retry would stay on a connection that has gone silent.
test("requests use HTTP/1.1 although the server offers HTTP/2", async (cluster) => {
  cluster.makeCertificates();
  const [key, cert] = ["key", "pem"].map((it) => readFileSync(`${cluster.folder}/node.${it}`));
  const server = createSecureServer({ key, cert, allowHTTP1: true }, (request, response) => {
    response.writeHead(200, { "content-type": "application/json" });
    response.end(JSON.stringify({ members: [{ name: request.httpVersion }] }));
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  cluster.cleanups.push(() => server.close());
  const program = `
    const { Gossiper } = await import("gossiper");
    const gossiper = new Gossiper("https://127.0.0.1:${server.address().port}");
    console.log((await gossiper.members())[0].name);`;
  assert.equal(await run(program, { NODE_EXTRA_CA_CERTS: `${cluster.folder}/ca.pem` }), "1.1");
});

test("Next.js gets its own signal for a dynamic page back", async (cluster) => {
  const topic = cluster.client(await cluster.node(), { retryFor: 0 }).topic("t");
  const signal = Object.assign(new Error("dynamic"), { digest: "DYNAMIC_SERVER_USAGE" });
  const { fetch } = globalThis;
  cluster.cleanups.push(() => (globalThis.fetch = fetch));
  globalThis.fetch = () => Promise.reject(signal);
  await assert.rejects(topic.get("k"), (error) => error === signal);
});

// Some versions of undici's MockAgent miss a request with `allowH2: false`, and really send it.
test("only a mock gets a request's options unchanged", async () => {
  const program = `
    const { fetchWithHttp1 } = await import("./src/http1.js");
    Object.defineProperty(process.versions, "undici", { value: "8.0.3" });
    new Response();
    globalThis.fetch = (url, { dispatcher }) => dispatcher.dispatch({}, { onRequestStart() {} });
    for (const isMockActive of [true, false, undefined]) {
      const dispatch = (options) => console.log(options.allowH2);
      globalThis[Symbol.for("undici.globalDispatcher.2")] = { isMockActive, dispatch };
      fetchWithHttp1("https://127.0.0.1", {});
    }`;
  assert.equal(await run(program, { NO_COLOR: "1" }), "undefined\nfalse\nfalse");
});

test("another module's undici 8 doesn't displace the agent of a wrapper", async () => {
  const program = `
    const { fetchWithHttp1 } = await import("./src/http1.js");
    Object.defineProperty(process.versions, "undici", { value: "7.16.0" });
    new Response();
    globalThis[Symbol.for("undici.globalDispatcher.2")] = { dispatch() {} };
    globalThis.fetch = (url, request) => ({ dispatcher: "agent", ...request });
    console.log(fetchWithHttp1("https://127.0.0.1", {}).dispatcher);`;
  assert.equal(await run(program), "agent");
});

const WAYS_TO_SET_AN_AGENT = {
  "the global dispatcher": "undici.setGlobalDispatcher(agent); globalThis.fetch = undici.fetch",
  "a wrapper": "globalThis.fetch = (url, it) => undici.fetch(url, { ...it, dispatcher: agent })",
};
for (const [way, setAgent] of Object.entries(WAYS_TO_SET_AN_AGENT)) {
  test(`an older undici gets a private CA from ${way}`, async (cluster) => {
    const node = await cluster.tlsNode();
    const program = `
      import { readFileSync } from "node:fs";
      import { Gossiper } from "gossiper";
      import undici from "undici";
      const agent = new undici.Agent({ connect: { ca: readFileSync(process.env.CA) } });
      ${setAgent};
      const gossiper = new Gossiper("${node.url}", { retryFor: 0, timeout: 60_000 });
      await gossiper.topic("t").set("k", "v");
      console.log((await gossiper.topic("t").view()).get("k"));
      await gossiper.close();`;
    assert.equal(await run(program, { CA: `${cluster.folder}/ca.pem` }), "v");
  });
}

for (const name of ["undici", "node-fetch"]) {
  test(`the client works with the fetch of ${name}`, async (cluster) => {
    const node = await cluster.tlsNode();
    // The program only ends if the client has closed its streams.
    const program = `
      import assert from "node:assert/strict";
      import { Gossiper } from "gossiper";
      new Response();
      if (!(parseInt(process.versions.undici) >= 8)) {
        // Like the dispatcher of Node 26, this one refuses the handlers of older versions.
        Object.defineProperty(process.versions, "undici", { value: "8.0.3" });
        const dispatch = () => assert.fail("invalid onRequestStart method");
        globalThis[Symbol.for("undici.globalDispatcher.2")] = { dispatch };
      }
      const { default: other } = await import("${name}");
      globalThis.fetch = other.fetch ?? other;
      const gossiper = new Gossiper("${node.url}", { retryFor: 0, timeout: 60_000 });
      const topic = gossiper.topic("t");
      await topic.set("k", new TextEncoder().encode("€"));
      const [view, messages] = [await topic.view(), topic.messages({ reader: "r", autoConfirm: true })];
      const { value } = await messages.next();
      await messages.confirm();
      console.log(await topic.get("k"), view.get("k"), value.text, typeof (await topic.get("no")));
      await gossiper.close();`;
    const output = await run(program, { NODE_EXTRA_CA_CERTS: `${cluster.folder}/ca.pem` });
    assert.equal(output, "€ € € undefined");
  });
}
