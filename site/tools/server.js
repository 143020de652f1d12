// Serves the built site on loopback, as the plainest host would: below a path, and without special headers.

import { once } from "node:events";
import { readFile } from "node:fs/promises";
import { createServer } from "node:http";
import { extname, join } from "node:path";
import { PUBLIC } from "./paths.js";

/** @type {Record<string, string>} */
const TYPES = {
  ".html": "text/html", ".js": "text/javascript", ".css": "text/css", ".svg": "image/svg+xml", ".png": "image/png", ".txt": "text/plain; charset=utf-8",
};

/** @param {number} port 0 means any free port. @param {string} folder */
export async function serve(port, folder = PUBLIC) {
  const server = createServer(async ({ url = "" }, response) => {
    if (url === "/") return void response.writeHead(302, { Location: "/gossiper/" }).end();
    const match = /^\/gossiper\/((?:[\w-]+\/)*)([\w-]+\.\w+)?(\?|$)/.exec(url);
    const name = match?.[2] ?? "index.html";
    const content = match && (await readFile(join(folder, match[1], name)).catch(() => null));
    if (content) response.writeHead(200, { "Content-Type": TYPES[extname(name)] ?? "application/octet-stream" }).end(content);
    else response.writeHead(404).end("no such file");
  });
  await once(server.listen(port, "127.0.0.1"), "listening");
  const address = /** @type {import("node:net").AddressInfo} */ (server.address());
  return { server, url: `http://127.0.0.1:${address.port}/gossiper/` };
}
