// Bundles a script or a style sheet. src/ambient.d.ts has the types of the modules that are made up here.

import { join } from "node:path";
import { build } from "esbuild";
import { readText, ROOT, SITE } from "./paths.js";

export const PLAY = join(ROOT, "crates/gossiper/assets/play");
export const ASSETS = join(ROOT, "crates/gossiper-lab/assets");
const REPORT = join(ASSETS, "report");

/** The report's scripts share one scope. As in play/web/assets.rs, an export makes them a module. */
const reportModule = () => `${readText(REPORT, "base.js")}\n${readText(REPORT, "theme.js")}
export { bytes, color, compacted, count, el, faint, grouped, icon, inFrame, listed, moment, ms, num, onTheme, startTheme };
export function setTheme(name) { theme = name; showTheme(); }`;

/** The chart and the table's cells from the page of `gossiper compare`. As there, no chart has the time of a run as its axis. */
const compareModule = () => `import { bytes, color, compacted, el, faint, grouped, inFrame, ms, num, onTheme } from "play:report.js";
const spanS = 0;
${["uplot/uPlot.iife.min.js", "report/chart.js", "report/gestures.js", "compare/figures.js", "compare/coverage.js"].map((it) => readText(ASSETS, it)).join("\n")}
export { cell, COLUMNS, coveragePanel, intervalOf, swatch };`;

/** @param {string} entry A file in `src`. @param {Record<string, string | Uint8Array>} built The modules `built:NAME`. */
export async function bundle(entry, built = {}) {
  /** @type {import("esbuild").Plugin} */
  const modules = {
    name: "modules",
    setup({ onResolve, onLoad }) {
      onResolve({ filter: /report\.js$/ }, ({ path, resolveDir }) =>
        path.startsWith("play:") || resolveDir === PLAY ? { path: "report.js", namespace: "report" } : undefined);
      onResolve({ filter: /^play:/ }, ({ path }) => ({ path: join(PLAY, path.split(":")[1]) }));
      onResolve({ filter: /^compare:/ }, ({ path }) => ({ path, namespace: "compare" }));
      onResolve({ filter: /^built:/ }, ({ path }) => ({ path: path.split(":")[1], namespace: "built" }));
      onLoad({ filter: /./, namespace: "report" }, () => ({ contents: reportModule() }));
      onLoad({ filter: /./, namespace: "compare" }, () => ({ contents: compareModule() }));
      onLoad({ filter: /./, namespace: "built" }, ({ path }) => ({ contents: built[path], loader: path.endsWith(".json") ? "json" : "binary" }));
    },
  };
  const { outputFiles } = await build({
    entryPoints: [join(SITE, "src", entry)],
    bundle: true,
    minify: true,
    banner: { js: '"use strict";' },
    write: false,
    // A browser that is too old to run Python must still get far enough to say so.
    target: entry.startsWith("worker") ? "es2022" : "es2020",
    loader: { ".py": "text" },
    plugins: [modules],
  });
  return outputFiles[0].text;
}
