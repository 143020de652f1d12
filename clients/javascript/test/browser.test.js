// The client in headless Chromium, on a page with another origin than the nodes.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { json } from "node:stream/consumers";
import { PACKAGE, test } from "./cluster.js";

/** This runs in the browser. */
async function page(urls, foreign) {
  const { Gossiper } = await import("/src/index.js");
  const topic = new Gossiper(urls, { token: "abc" }).topic("t");
  const both = { reach: 2, reachTimeout: 60_000 };
  const messages = await topic.messages({ reader: "page", autoConfirm: true }).ready();
  const next = async () => (await messages.next()).value.text;
  await topic.publish("before", both);
  const view = await topic.view();
  const seen = [await next()];
  await fetch("/kill");
  await topic.publishBatch(["after"]);
  seen.push(await next());
  await messages.confirm();
  const change = new Promise((resolve) => view.onChange(resolve));
  const { id } = await topic.set("k", "on", { ifAbsent: true });
  seen.push((await change).value);
  seen.push(await topic.remove("k", { ifMatch: "1-1-1" }).catch((it) => it.currentId === id));
  seen.push((await topic.latest().next()).value.value, await topic.get("k"));
  await topic.remove("k");
  seen.push(typeof (await topic.get("k")));
  await topic.importKeys('{"key":"a","payload":"1"}\n{"key":"b","payload_base64":"/w=="}');
  seen.push(await topic.get("a"), (await topic.getBytes("b"))[0]);
  seen.push(await new Gossiper(urls).members().catch((error) => error.status));
  seen.push(await new Gossiper(foreign, { retryFor: 0 }).members().catch(String));
  return seen;
}

function open(cluster, url) {
  const flags = [
    ...["--headless", "--disable-gpu", "--disable-dev-shm-usage", "--no-first-run"],
    ...["--disable-background-networking", "--disable-component-update", "--disable-sync"],
    ...["--disable-default-apps", "--disable-domain-reliability", "--no-proxy-server"],
    "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
    `--user-data-dir=${cluster.folder}/browser`,
    ...(process.getuid?.() === 0 ? ["--no-sandbox"] : []),
  ];
  const program = process.env.CHROMIUM ?? "chromium";
  const browser = spawn(program, [...flags, url], { stdio: "ignore", detached: true });
  const ended = once(browser, "exit");
  cluster.cleanups.push(async () => {
    if ((browser.exitCode ?? browser.signalCode) !== null) return;
    // Its helpers are in its process group.
    process.kill(-browser.pid, "SIGKILL");
    await ended;
  });
  return ended.then(() => "the browser has ended");
}

test("a page from an allowed origin survives the loss of a node", async (cluster) => {
  let report;
  const result = new Promise((resolve) => (report = resolve));
  const site = await cluster.serve(async (request, response) => {
    const send = (type, body) => response.writeHead(200, { "content-type": type }).end(body);
    const { url } = request;
    if (url === "/") return send("text/html", html);
    if (/^\/src\/\w+\.js$/.test(url)) return send("text/javascript", readFileSync(PACKAGE + url));
    if (url === "/kill") await nodes[0].kill();
    if (url === "/result") report(await json(request));
    response.end();
  });
  const token = cluster.write("token", "abc");
  const nodes = await cluster.nodes(2, "--allow-origin", site.url, "--token-file", token);
  const urls = JSON.stringify([nodes.map((node) => node.url), (await cluster.node()).url]);
  const html = `<script type="module">
    const result = await (${page})(...${urls}).catch(String);
    await fetch("/result", { method: "POST", body: JSON.stringify(result) });
  </script>`;
  const seen = await Promise.race([result, open(cluster, site.url)]);
  assert.deepEqual(seen.slice(0, -1), [
    "before",
    "after",
    "on",
    true,
    "on",
    "on",
    "undefined",
    "1",
    255,
    401,
  ]);
  assert.match(seen.at(-1), /^UnavailableError.*--allow-origin http/);
});
