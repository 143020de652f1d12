// Lets the built site store drafts, passes, and figures, and make links, and saves them all as a fixture for later releases.
//
//   node site/tools/record.js VERSION

import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { TASK_NAMES } from "../src/page/submission.js";
import { readText, ROOT, SITE } from "./paths.js";
import { startBrowser, Visitor } from "./visitor.js";

const [version] = process.argv.slice(2);
if (!version) throw new Error("name the version, such as 0.7.0");

/** An example, a draft with characters that JSON and URLs escape, one with tabs, and one that the user has emptied. */
const drafts = {
  fanout: readText(ROOT, "examples/fanout.py"),
  rounds: 'print("grün 🦀 a&b=#+/ \\n </script>")\n',
  failure: "if True:\n\tpass",
  hybrid: "",
};
const site = await startBrowser();
try {
  const page = await site.browser.newPage();
  const user = new Visitor(page);
  await page.goto(site.url);
  await page.click("#theme");
  // The task Fanout gets a pass and two attempts, and the examples get their figures.
  for (const code of [drafts.fanout.replace("K = 2", "K = 3"), drafts.fanout]) {
    const { kind, text } = await user.check("fanout", code);
    if (kind !== "pass") throw new Error(`the example hasn't passed: ${text}`);
    await user.figures();
  }
  await page.click("#examples");
  const figures = await user.figures();
  const links = [];
  for (const [index, task] of TASK_NAMES.entries()) {
    const [code, seed] = [drafts[task], [1, 7, 0, 999_999_999_999_999][index]];
    await page.click(`#task-${task}`);
    await user.paste(code || "x");
    if (!code) await page.keyboard.press("Backspace");
    await page.$eval("input#seed", (it, value) => {
      it.value = value;
      it.dispatchEvent(new Event("change"));
    }, `${seed}`);
    await page.click("#share");
    await user.sees("#sharing[open]");
    links.push({ task, seed, code, fragment: new URL(await page.$eval("input#link", (it) => it.value)).hash });
    await page.keyboard.press("Escape");
  }
  const storage = await page.evaluate(() => ({ ...localStorage }));
  writeFileSync(join(SITE, `test/releases/${version}.json`), `${JSON.stringify({ drafts, lastTask: "hybrid", passes: ["fanout"], figures, storage, links }, null, 2)}\n`);
} finally {
  await site.close();
}
