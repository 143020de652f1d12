// There are two barriers: Python has no way out of its instance, and the worker has no way out of its frame.
// The only address in these tests is that of their own server.

import assert from "node:assert/strict";
import { test } from "node:test";
import { expectVerdict, page, site, user } from "./support.js";

/** Runs in a worker, and reports which of its attempts succeed. */
function probe() {
  self.onmessage = ({ ports: [port] }) => (port.onmessage = async ({ data: url }) => {
    const settled = (target, event) => new Promise((done, onerror) => Object.assign(target, { [event]: done, onerror }));
    const attempts = {
      wasm: () => WebAssembly.compile(Uint8Array.of(0, 97, 115, 109, 1, 0, 0, 0)),
      fetch: () => fetch(url, { mode: "no-cors" }),
      importScripts: () => self.importScripts(url),
      import: () => import(url),
      socket: () => settled(new WebSocket(url.replace("http", "ws")), "onopen"),
      database: () => settled(indexedDB.open("probe"), "onsuccess"),
      cache: () => caches.open("probe"),
      eval: () => eval("1"),
    };
    const results = await Promise.allSettled(Object.values(attempts).map(async (attempt) => attempt()));
    port.postMessage([self.origin, ...Object.keys(attempts).filter((_, at) => results[at].status === "fulfilled")]);
  });
}

export function sandbox() {
  test("Python has no bridge to JavaScript, and no socket", async () => {
    await expectVerdict("fanout", "import js", "refused", /no module js/);
    await expectVerdict("fanout", "import socket; socket.socket()", "refused", /uses a socket/);
    await expectVerdict("fanout", "import ctypes; ctypes.CDLL(None).getpid()", "refused", /from the operating system/);
  });

  test("a program's output stays text, and its files end with its check", async () => {
    await expectVerdict("fanout", "open('left', 'w'); raise ValueError('<img src=probe>')", "fail", /<img src=probe>/);
    assert.equal(await page.$("#output img:not(#drawing > img)"), null);
    await expectVerdict("fanout", "import os; raise ValueError(os.listdir())", "fail", /\['main.py'\]/);
  });

  test("JavaScript in the worker's place has no origin, no storage, and no network", async () => {
    await user.sees("#sandbox");
    const allowed = await page.$eval("#sandbox", (frame, script, url) => new Promise((done) => {
      const { port1, port2 } = new MessageChannel();
      frame.contentWindow.postMessage(script, "*", [port2]);
      port1.onmessage = ({ data }) => done(data);
      port1.postMessage(url);
    }), `(${probe})()`, `${site.url}probe.js`);
    assert.deepEqual(allowed, ["null", "wasm"]);
    assert.deepEqual(site.requests.filter((url) => url.includes("probe")), []);
  });
}
