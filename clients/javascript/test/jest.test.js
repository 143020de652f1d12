// A project with Jest's default settings, which load only CommonJS.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { readFileSync, symlinkSync } from "node:fs";
import { promisify } from "node:util";
import { PACKAGE, test } from "./cluster.js";
import { projectWithPackedClient } from "./packed.js";

// TLS, credentials, and the cache file load Node's modules only when they are used.
const CLIENT_TEST = `
const { ConflictError, Gossiper } = require("gossiper");

test("the client works in the sandbox", async () => {
  const gossiper = new Gossiper(process.env.NODE_URL, { caFile: "ca.pem", retryFor: 120_000 });
  const topic = gossiper.topic("flags");
  await topic.set("checkout", "off");
  await expect(topic.set("checkout", "on", { ifAbsent: true })).rejects.toThrow(ConflictError);
  const flags = await topic.view({ cache: "flags.json" });
  expect(require("./app.js").checkout(flags)).toBe("closed");
  await gossiper.close();
}, 300_000);
`;

const project = projectWithPackedClient({});

test("Jest loads the packed client, and runs the recipe's unit test", async (cluster) => {
  const env = { ...process.env, NODE_URL: (await cluster.tlsNode()).url, TMPDIR: cluster.folder };
  const node = (...words) =>
    promisify(execFile)(process.execPath, words, { cwd: cluster.folder, env });
  cluster.write("package.json", "{}");
  symlinkSync(`${project}/node_modules`, `${cluster.folder}/node_modules`);
  const recipe = readFileSync(`${PACKAGE}../../docs/daemon/recipes/feature-flags.md`, "utf8");
  for (const [, name, code] of recipe.matchAll(/```js\n\/\/ (\S+)\n(.*?)```/gs))
    cluster.write(name, code);
  cluster.write("client.test.js", CLIENT_TEST);
  const { stdout } = await node(`${PACKAGE}node_modules/jest/bin/jest.js`, "--runInBand", "--json");
  assert.equal(JSON.parse(stdout).numPassedTests, 2);
  assert.match(readFileSync(`${cluster.folder}/flags.json`, "utf8"), /"off"/);

  if (!process.features.require_module) return;
  const same = "assert.equal(it.GossiperError, require('gossiper').GossiperError)";
  await node("--eval", `import('gossiper').then((it) => ${same})`);
});
