// An application with a view. It answers each line of its input with what it knows.
//
// Its options are JSON: the `topic`, a `caFile` if the nodes have TLS, and the options of `view`.

import process from "node:process";
import { createInterface } from "node:readline";
import { Gossiper } from "../../../../../../clients/javascript/src/index.js";

const [token, json, ...hosts] = process.argv.slice(2);
const { topic, caFile, ...options } = JSON.parse(json);
const urls = hosts.map((host) => `${caFile ? "https" : "http"}://${host}`);
const gossiper = new Gossiper(urls, { token, caFile, retryFor: 120_000 });
const flags = await gossiper.topic(topic).view(options);
const changes = [];
flags.onChange(({ key, value }) => changes.push(`${key}=${value}`));
const lines = createInterface({ input: process.stdin });
lines.on("line", () => {
  const lost = [...flags.lostKeys].sort();
  console.log(JSON.stringify({ flags, changes, lost, current: flags.isCurrent }));
});
lines.on("close", () => process.exit());
