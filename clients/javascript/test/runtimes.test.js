// What other runtimes lack, or do differently.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer, request } from "node:http";
import { createSecureServer } from "node:http2";
import { connect } from "node:net";
import { promisify } from "node:util";
import { constants, createGzip } from "node:zlib";
import { PACKAGE, test } from "./cluster.js";

/** Runs a module in a process of its own, and returns its output. */
async function run(program, variables) {
  const words = ["--input-type=module", "--eval", program];
  const options = { cwd: PACKAGE, env: { ...process.env, ...variables } };
  return (await promisify(execFile)(process.execPath, words, options)).stdout.trim();
}

/** Replaces a global for the length of a test. */
function replaceGlobal(cluster, name, value) {
  const before = Object.getOwnPropertyDescriptor(globalThis, name);
  cluster.cleanups.push(() => Object.defineProperty(globalThis, name, before));
  Object.defineProperty(globalThis, name, { value, configurable: true });
}

test("Cloudflare Workers use fetch, and a write names no cache mode", async (cluster) => {
  replaceGlobal(cluster, "navigator", { userAgent: "Cloudflare-Workers" });
  const topic = cluster.client(await cluster.node()).topic("t");
  const [{ fetch }, modes] = [globalThis, new Set()];
  replaceGlobal(cluster, "fetch", (url, request) => {
    modes.add(`${request.method} ${request.cache}`);
    return fetch(url, request);
  });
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
    response.writeHead(200, { "content-type": "application/json", "gossiper-features": "status" });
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
  process.env.NEXT_RUNTIME = "nodejs";
  cluster.cleanups.push(() => delete process.env.NEXT_RUNTIME);
  const topic = cluster.client(await cluster.node(), { retryFor: 0 }).topic("t");
  const signal = Object.assign(new Error("dynamic"), { digest: "DYNAMIC_SERVER_USAGE" });
  replaceGlobal(cluster, "fetch", () => Promise.reject(signal));
  await assert.rejects(topic.get("k"), (error) => error === signal);
});

test("a fetch without streams serves requests, as in React Native", async (cluster) => {
  const { fetch } = globalThis;
  replaceGlobal(cluster, "navigator", { product: "ReactNative" });
  replaceGlobal(cluster, "fetch", async (url, request) =>
    Object.defineProperty(await fetch(url, request), "body", { value: undefined }),
  );
  const topic = cluster.client(await cluster.node()).topic("t");
  await topic.set("k", "€");
  assert.deepEqual([await topic.get("k"), await topic.get("other")], ["€", undefined]);
});

/** A program that writes a key, and prints it from a view. It only ends if all streams are closed. */
const roundTrip = (url, setUp = "") => `
  import { Gossiper } from "gossiper";
  const gossiper = new Gossiper("${url}", { retryFor: 0, timeout: 60_000 });
  ${setUp}
  await gossiper.topic("t").set("k", "€");
  console.log((await gossiper.topic("t").view()).get("k"));
  await gossiper.close();`;

test("the global agent applies, even if it is set after the client", async (cluster) => {
  const setUp = `
    import { readFileSync } from "node:fs";
    import https from "node:https";
    https.globalAgent = new https.Agent({ keepAlive: true, ca: readFileSync(process.env.CA) });`;
  const program = roundTrip((await cluster.tlsNode()).url, setUp);
  assert.equal(await run(program, { CA: `${cluster.folder}/ca.pem` }), "€");
});

for (const scheme of ["http", "https"]) {
  test(`NODE_USE_ENV_PROXY sends ${scheme} through the proxy`, async (cluster) => {
    const [node, targets] = [await (scheme === "http" ? cluster.node() : cluster.tlsNode()), []];
    const proxy = createServer((incoming, response) => {
      const { url, method, headers } = incoming;
      targets.push(new URL(url).host);
      const forward = (it) => it.pipe(response.writeHead(it.statusCode, it.headers));
      incoming.pipe(request(url, { method, headers }, forward).on("error", () => {}));
    });
    proxy.on("connect", ({ url }, client) => {
      targets.push(url);
      const tunnel = connect(url.split(":")[1], "127.0.0.1");
      const close = () => [client, tunnel].forEach((it) => it.destroy());
      client.write("HTTP/1.1 200 OK\r\n\r\n");
      client.on("error", close).pipe(tunnel.on("error", close)).pipe(client);
    });
    await once(proxy.listen(0, "127.0.0.1"), "listening");
    cluster.cleanups.push(() => proxy.close().closeAllConnections());
    const variables = {
      NODE_USE_ENV_PROXY: "1",
      [`${scheme}_proxy`]: `http://127.0.0.1:${proxy.address().port}`,
      no_proxy: "other.invalid",
      NODE_EXTRA_CA_CERTS: scheme === "https" ? `${cluster.folder}/ca.pem` : undefined,
    };
    assert.equal(await run(roundTrip(node.url), variables), "€");
    assert.deepEqual(new Set(targets), new Set([node.address]));
  });
}

test("a proxy gets a user agent, and may compress its answers", async (cluster) => {
  const [node, seen] = [await cluster.node(), new Set()];
  const proxy = await cluster.serve((incoming, response) => {
    const { url, method, headers } = incoming;
    seen.add(`${headers["user-agent"]}, ${headers["accept-encoding"]}`);
    const compress = (answer) => {
      delete answer.headers["content-length"];
      response.writeHead(answer.statusCode, { ...answer.headers, "content-encoding": "gzip" });
      answer.pipe(createGzip({ flush: constants.Z_SYNC_FLUSH })).pipe(response);
    };
    incoming.pipe(request(node.url + url, { method, headers }, compress).on("error", () => {}));
  });
  assert.equal(await run(roundTrip(proxy.url)), "€");
  // The stream of the view refuses compression, which would hold back its events.
  assert.deepEqual([...seen], ["gossiper, gzip", "gossiper, identity"]);
});

const MOCKS = {
  msw: `
    import { HttpResponse, http } from "msw";
    import { setupServer } from "msw/node";
    setupServer(http.get(url + path, () => new HttpResponse("off", { headers }))).listen();`,
  nock: `
    import nock from "nock";
    nock(url).get(path).reply(200, "off", headers);`,
};
for (const [name, setUp] of Object.entries(MOCKS)) {
  test(`${name} intercepts requests`, async (cluster) => {
    const program = `
      import { Gossiper } from "gossiper";
      const [url, path] = ["${(await cluster.node()).url}", "/v1/topics/flags/keys/checkout"];
      const headers = { "content-type": "application/octet-stream", "gossiper-features": "status" };
      const gossiper = new Gossiper(url, { retryFor: 0, timeout: 60_000 });
      ${setUp}
      console.log(await gossiper.topic("flags").get("checkout"));`;
    assert.equal(await run(program), "off");
  });
}
