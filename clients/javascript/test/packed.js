// Installs the client from an archive, as users do. A test file does this before its tests begin:
// npm and tsc only compute, and on a busy machine they would use up the timeout that detects a hang.

import { execFileSync } from "node:child_process";
import { cpSync, mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { PACKAGE } from "./cluster.js";

/** Returns the folder of a new project, which lasts until the process exits. */
export function projectWithPackedClient(manifest) {
  const folder = mkdtempSync(`${tmpdir()}/gossiper-`);
  process.once("exit", () => rmSync(folder, { recursive: true }));
  const [copy, project] = [`${folder}/copy`, `${folder}/project`];
  // Packing generates files, so this packs a copy.
  const filter = (path) => !path.endsWith("node_modules");
  cpSync(PACKAGE, copy, { recursive: true, dereference: true, filter });
  symlinkSync(`${PACKAGE}node_modules`, `${copy}/node_modules`);
  mkdirSync(project);
  writeFileSync(`${project}/package.json`, JSON.stringify(manifest));
  const npm = (...words) => execFileSync("npm", words, { cwd: project, encoding: "utf8" });
  npm("install", "--offline", "--no-audit", `./${npm("pack", "--silent", copy).trim()}`);
  return project;
}
