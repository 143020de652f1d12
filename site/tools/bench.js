// Measures the built site on Linux: its download, and the CPU time and the memory of the whole browser.
//
//   node site/tools/bench.js [MUTANTS_OF_EACH_SOLUTION]

import { readdirSync, readFileSync } from "node:fs";
import { loadavg } from "node:os";
import { basename, join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { gzipSync } from "node:zlib";
import { PUBLIC, readText } from "./paths.js";
import { mutants, solutions } from "./programs.js";
import { startBrowser, Visitor } from "./visitor.js";

const TICKS_PER_SECOND = 100;
/** The time between two samples of the memory, and the pause after pasting a program, in ms. */
const PAUSE = 400;

/** A process may end at any time. @param {string} id @param {string} file */
function readProc(id, file) {
  try {
    return readText("/proc", id, file);
  } catch {
    return "";
  }
}

/** The CPU seconds, and the proportional set size in MB, of a process group. @param {number | undefined} group */
function usage(group) {
  let [seconds, megabytes] = [0, 0];
  for (const id of readdirSync("/proc").filter(Number)) {
    const fields = readProc(id, "stat").replace(/.*\) /, "").split(" ").map(Number);
    if (fields[2] !== group) continue;
    seconds += fields.slice(11, 15).reduce((sum, ticks) => sum + ticks) / TICKS_PER_SECOND;
    megabytes += (Number(/^Pss:\s+(\d+)/m.exec(readProc(id, "smaps_rollup"))?.[1] ?? 0) * 1024) / 1e6;
  }
  return { seconds, megabytes };
}

/** @param {string[]} urls */
function download(urls) {
  const names = new Set(urls.map((url) => (url.endsWith("/") ? "index.html" : basename(url))));
  return `${([...names].reduce((sum, name) => sum + gzipSync(readFileSync(join(PUBLIC, name))).length, 0) / 1e6).toFixed(2)} MB`;
}

const hasVerdict = () => Boolean(document.querySelector("#verdict[data-kind]:not([data-kind=running])"));

const programs = [...solutions().filter(({ name }) => name.startsWith("example")), ...mutants(process.argv[2] ?? "9")];
const site = await startBrowser();
try {
  const user = new Visitor((await site.browser.pages())[0]);
  /** @param {string} name @param {() => Promise<unknown>} work */
  const measure = async (name, work) => {
    const before = usage(site.browser.process()?.pid);
    let peak = 0;
    const sampler = setInterval(() => (peak = Math.max(peak, usage(site.browser.process()?.pid).megabytes)), PAUSE);
    await work().finally(() => clearInterval(sampler));
    const { seconds, megabytes } = usage(site.browser.process()?.pid);
    console.log(`${name}: ${(seconds - before.seconds).toFixed(1)} s, up to ${Math.max(peak, megabytes).toFixed(0)} MB, then ${megabytes.toFixed(0)} MB`);
    return seconds - before.seconds;
  };
  await measure("the empty browser", () => sleep(10_000));
  await measure("cold start", () => user.page.goto(site.url).then(() => user.sees("#loading[hidden]")));
  const early = site.requests.filter((url) => !/\.bin|worker|sandbox/.test(url));
  console.log(`download with gzip: ${download(early)} until the cluster moves, ${download(site.requests)} in all`);
  /** @type {Record<"checks" | "measurements", number[]>} */
  const times = { checks: [], measurements: [] };
  for (const { name, task, code } of programs) {
    await user.page.click(`#task-${task}`);
    await user.paste(code);
    await sleep(PAUSE);
    // A measurement begins together with a pass. As for a user, the check's worker may not yet have freed its memory then.
    times.checks.push(await measure(name, () => user.page.click("#check").then(() => user.page.waitForFunction(hasVerdict, { polling: "mutation" }))));
    if (await user.page.$("#figures[aria-busy=true]")) times.measurements.push(await measure(`${name}, measured`, () => user.figures()));
  }
  for (const [kind, all] of Object.entries(times)) {
    console.log(`median of ${all.length} ${kind}: ${all.sort((one, other) => one - other)[all.length >> 1].toFixed(1)} s`);
  }
  console.log(`in ${await site.browser.version()}, at a load of ${loadavg()[1]}`);
} finally {
  await site.close();
}
