// Records the sessions of the story "Why gossip?" into the folder `story`. The build needs no native program, so they are committed.
//
//   node site/tools/story.js GOSSIPER [NAME...]

import { execFileSync } from "node:child_process";
import { rmSync } from "node:fs";
import { join, resolve } from "node:path";
import { SESSIONS } from "../src/page/scenes.js";
import { ROOT } from "./paths.js";

const [gossiper, ...names] = process.argv.slice(2);
if (!gossiper) throw new Error("name the native program, such as target/debug/gossiper");

for (const { name, program, topology, seed, commands, holders } of SESSIONS.filter((it) => names.length === 0 || names.includes(it.name))) {
  const file = `site/story/${name}.play`;
  rmSync(join(ROOT, file), { force: true });
  const args = ["play", `examples/${program}`, "--nodes=16", `--topology=${topology}`, `--seed=${seed}`, "--virtual"];
  const input = [...commands, `save ${file}`, "show", ""].join("\n");
  const found = execFileSync(resolve(gossiper), args, { cwd: ROOT, input, encoding: "utf8" }).split("●").length - 1;
  if (found !== holders) throw new Error(`in ${file}, ${found} nodes have the value, but its scene needs ${holders}: choose another seed in scenes.js`);
}
