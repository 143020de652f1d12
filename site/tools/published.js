// Records the addresses of the manual's pages and sections, so that a test can ask later releases for them.
// Usage: node site/tools/published.js VERSION

import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { collect } from "./manual/collect.js";
import { headings } from "./manual/markdown.js";
import { ROOT, SITE } from "./paths.js";

const version = process.argv[2];
if (!version) throw new Error("name the version, such as 0.8.0");

// A browser shows the top of the page for an unknown anchor, so a page's title needs no record.
const lines = collect(ROOT).pages.map(({ address, tokens }) => [address, ...headings(tokens).slice(1).map((it) => it.id)].join(" "));
mkdirSync(join(SITE, "test/published"), { recursive: true });
writeFileSync(join(SITE, "test/published", `${version}.txt`), `${lines.sort().join("\n")}\n`);
