// Real nodes and proxies, on free ports of the loopback interface.

import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { randomInt } from "node:crypto";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import http, { createServer, request } from "node:http";
import https from "node:https";
import net from "node:net";
import { tmpdir } from "node:os";
import { test as nodeTest } from "node:test";
import { setTimeout } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { Gossiper } from "gossiper";

export const PACKAGE = fileURLToPath(new URL("..", import.meta.url));
const GOSSIPERD = process.env.GOSSIPERD ?? `${PACKAGE}../../target/debug/gossiperd`;
const env = { ...process.env, PATH: `${process.env.PATH}:/usr/sbin`, RUST_LOG: "error" };
// The system doesn't hand out these ports, so they stay free while a node restarts.
let nextPort = Number(process.env.FIRST_PORT ?? 16_000) + randomInt(3500);

/** Gives the test a cluster. The timeout only ends tests that hang. */
export function test(name, body, options) {
  nodeTest(
    name,
    { timeout: Number(process.env.TEST_TIMEOUT ?? 300_000), ...options },
    (context) => {
      const cluster = new Cluster();
      context.after(() => cluster.close());
      return body(cluster);
    },
  );
}

/** Returns one field of the next items. */
export async function take(subscription, count = Infinity, field = "text") {
  const items = [];
  while (items.length < count) {
    const { done, value } = await subscription.next();
    if (done) break;
    items.push(value[field]);
  }
  return items;
}

export async function waitUntil(condition) {
  while (!(await condition())) await setTimeout(20);
}

async function freeAddress() {
  const port = nextPort++;
  const server = createServer().listen(port, "127.0.0.1");
  if (!(await once(server, "listening").catch(() => false))) return freeAddress();
  await new Promise((resolve) => server.close(resolve));
  return `127.0.0.1:${port}`;
}

class Server {
  constructor(address, program, flags, ca) {
    const scheme = flags.includes("--tls-cert") ? "https" : "http";
    Object.assign(this, { address, url: `${scheme}://${address}`, program, flags, ca });
  }

  async start() {
    this.process = spawn(this.program, this.flags, { env, stdio: ["ignore", "ignore", "inherit"] });
    this.ended = once(this.process, "exit");
    await waitUntil(async () => {
      assert.equal(this.process.exitCode ?? this.process.signalCode, null);
      return ![undefined, 503].includes(await this.#status());
    });
    return this;
  }

  #status() {
    const get = this.url.startsWith("https:") ? https.get : http.get;
    const options = { agent: false, ca: this.ca };
    return new Promise((resolve) => {
      get(`${this.url}/v1/members`, options, (answer) => resolve(answer.resume().statusCode)).on(
        "error",
        () => resolve(),
      );
    });
  }

  /** Removes the data of a node that doesn't run. */
  erase() {
    rmSync(this.flags.at(-1), { recursive: true });
  }

  /** On a busy machine, the node's threads go on for a while after the signal. */
  async pause() {
    this.process.kill("SIGSTOP");
    await waitUntil(() => readFileSync(`/proc/${this.process.pid}/stat`, "utf8").includes(") T "));
  }

  async kill() {
    this.process.kill("SIGKILL");
    await this.ended;
  }
}

class Cluster {
  folder = mkdtempSync(`${tmpdir()}/gossiper-`);
  cleanups = [() => rmSync(this.folder, { recursive: true, maxRetries: 10 })];

  constructor() {
    execFileSync(GOSSIPERD, ["secret", `${this.folder}/secret`], { stdio: "pipe" });
  }

  write(name, text) {
    writeFileSync(`${this.folder}/${name}`, text, { mode: 0o600 });
    return `${this.folder}/${name}`;
  }

  /** Without `--join`, the node is cut off from all others. */
  async node(...flags) {
    const address = await freeAddress();
    const name = `n${address.split(":")[1]}`;
    flags.push("--name", name, "--listen", address, "--http", address);
    if (!flags.includes("--secret-file")) flags.push("--secret-file", `${this.folder}/secret`);
    if (!flags.includes("--in-memory")) flags.push("--data", `${this.folder}/${name}`);
    return this.#start(address, GOSSIPERD, ["serve", ...flags]);
  }

  makeCertificates() {
    execFileSync(`${PACKAGE}../certificates.sh`, [this.folder], { stdio: "pipe" });
    this.ca = readFileSync(`${this.folder}/ca.pem`);
  }

  tlsNode() {
    this.makeCertificates();
    return this.node(
      "--tls-cert",
      `${this.folder}/node.pem`,
      "--tls-key",
      `${this.folder}/node.key`,
    );
  }

  async nodes(count, ...flags) {
    const nodes = [];
    while (nodes.length < count) {
      const joins = nodes.map((node) => `--join=${node.address}`);
      nodes.push(await this.node(...flags, ...joins));
    }
    for (const client of nodes.map((node) => this.client(node, { token: "abc" }))) {
      const connected = async () => (await client.members()).filter((it) => it.connected);
      await waitUntil(async () => (await connected()).length === count);
    }
    return nodes;
  }

  async nginx(nodes) {
    const address = await freeAddress();
    const servers = nodes.map((node) => `server ${node.address} max_fails=0;`).join("");
    const text = readFileSync(`${PACKAGE}../nginx.conf`, "utf8").replace("SERVERS", servers);
    const path = this.write("nginx.conf", text.replace("ADDRESS", address));
    return this.#start(address, "nginx", ["-p", this.folder, "-c", path, "-e", "error.log"]);
  }

  /** Its answers have the header by which the client recognizes a node, unless `answer` removes it. */
  async serve(answer) {
    const server = createServer((incoming, response) =>
      answer(incoming, response.setHeader("gossiper-features", "status")),
    ).listen(0, "127.0.0.1");
    await once(server, "listening");
    this.cleanups.push(() => {
      server.close();
      server.closeAllConnections();
    });
    return { url: `http://127.0.0.1:${server.address().port}` };
  }

  /** Gives each new connection to the next of the present targets. */
  async balancer(targets) {
    let turn = 0;
    const server = net.createServer((client) => {
      const [host, port] = targets[turn++ % targets.length].address.split(":");
      const node = net.connect(port, host);
      const close = () => [client, node].forEach((it) => it.destroy());
      client.on("error", close).pipe(node.on("error", close)).pipe(client);
      this.cleanups.push(close);
    });
    await once(server.listen(0, "127.0.0.1"), "listening");
    this.cleanups.push(() => server.close());
    return { url: `http://127.0.0.1:${server.address().port}` };
  }

  /** A proxy that loses the answers to writes. */
  losingAnswers(node) {
    return this.serve((incoming, response) => {
      const { url, method, headers } = incoming;
      incoming.pipe(
        request(node.url + url, { method, headers }, (answer) => {
          if (method === "GET")
            return answer.pipe(response.writeHead(answer.statusCode, answer.headers));
          answer.resume();
          response.destroy();
        }),
      );
    });
  }

  client(servers, options) {
    const urls = [servers].flat().map((server) => server.url);
    const defaults = { timeout: 60_000, retryFor: 120_000, onWarning() {} };
    const client = new Gossiper(urls, { ...defaults, ...options });
    this.cleanups.push(() => client.close());
    return client;
  }

  async close() {
    for (const cleanup of this.cleanups.reverse()) await cleanup();
  }

  #start(address, program, flags) {
    const server = new Server(address, program, flags, this.ca);
    this.cleanups.push(() => server.kill());
    return server.start();
  }
}
