// Builds the repository's Markdown into a folder of the site. docs/internals/manual.md describes the result.

import { mkdirSync, rmSync, writeFileSync } from "node:fs";
import { dirname, join, relative } from "node:path";
import { fileURLToPath } from "node:url";
// @ts-expect-error Eleventy has no types for its main class.
import Eleventy from "@11ty/eleventy";
import { bundle } from "./bundle.js";
import { between, FRONT_PAGE } from "./manual/addresses.js";
import { collect } from "./manual/collect.js";
import { markdown } from "./manual/markdown.js";
import { navigation, outline, sections } from "./manual/outline.js";
import { sha256 } from "./parts.js";
import { PUBLIC, readText, ROOT, SITE } from "./paths.js";

/** @param {string} folder Its parent is the site. @param {string} root The repository. */
export async function buildManual(folder, root = ROOT) {
  const { pages, files } = collect(root);
  const parts = navigation(pages[0]);
  const order = parts.flatMap((part) => part.groups).flatMap((group) => group.entries);
  const places = new Map(order.map(({ address }, place) => [address, place]));
  /** @param {{ address: string }} page */
  const rank = ({ address }) => places.get(address) ?? order.length;

  /** The name gets a hash, so that no cache mixes the files of two versions. @param {string} name @param {string} content */
  function add(name, content) {
    const address = name.replace(".", `-${sha256(content).toString("hex", 0, 5)}.`);
    files.set(address, content);
    return address;
  }
  const shared = {
    parts,
    version: /^version = "(.*)"/m.exec(readText(ROOT, "Cargo.toml"))?.[1],
    logo: add("logo.svg", readText(SITE, "src/page/logo.svg")),
    style: add("manual.css", await bundle("manual/manual.css")),
    script: add("manual.js", await bundle("manual/main.js")),
    sections: add("sections.json", JSON.stringify(pages.filter((page) => page.isProse).sort((a, b) => rank(a) - rank(b)).flatMap(sections))),
  };

  /** @param {any} eleventy */
  function config(eleventy) {
    eleventy.setLibrary("md", markdown);
    eleventy.setIncludesDirectory(".");
    eleventy.setTemplateFormats("md");
    eleventy.setNunjucksEnvironmentOptions({ autoescape: true, trimBlocks: true, lstripBlocks: true });
    eleventy.addFilter("from", (/** @type {string} */ to, /** @type {string} */ from) => between(from, to));
    pages.forEach((page, number) => {
      const { text, path, address, title, download, links, moves } = page;
      const place = path === FRONT_PAGE ? -1 : places.get(address);
      const neighbors = place === undefined ? {} : { previous: order[place - 1], next: order[place + 1] };
      // Only Markdown reads the text, so a `{{` in the manual stays as it is.
      const settings = { permalink: address, layout: "page.njk", templateEngineOverride: "md" };
      eleventy.addTemplate(`${number}.md`, text, { ...shared, ...neighbors, ...settings, path, address, title, download, links, moves, outline: outline(page) });
    });
  }

  rmSync(folder, { recursive: true, force: true });
  // Eleventy takes paths relative to the working directory.
  await new Eleventy(relative(".", join(SITE, "src/manual")), relative(".", folder), { config, configPath: false, quietMode: true }).write();
  for (const [address, content] of files) {
    mkdirSync(dirname(join(folder, address)), { recursive: true });
    writeFileSync(join(folder, address), content);
  }
}

if (process.argv[1] === fileURLToPath(import.meta.url)) await buildManual(join(PUBLIC, "manual"));
