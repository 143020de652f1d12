// The folders of the repository and of the build.

import { readFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";

export const SITE = fileURLToPath(new URL("..", import.meta.url));
export const ROOT = join(SITE, "..");
export const PYODIDE = join(SITE, "node_modules/pyodide");
export const WORK = join(ROOT, "target/site");
/** The finished site. */
export const PUBLIC = join(WORK, "public");

/** @param {string[]} parts */
export const readText = (...parts) => readFileSync(join(...parts), "utf8");
