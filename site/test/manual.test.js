// Builds the manual, checks its links, and uses it in a browser. These tests need no built workbench.

import assert from "node:assert/strict";
import { mkdirSync, mkdtempSync, readdirSync, rmSync, statSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { after, before, describe, test } from "node:test";
import { pathToFileURL } from "node:url";
import { searchIn } from "../src/manual/search.js";
import { buildManual } from "../tools/manual.js";
import { addressOf } from "../tools/manual/addresses.js";
import { readText, ROOT, SITE } from "../tools/paths.js";
import { serve } from "../tools/server.js";
import { IS_FIREFOX, startBrowser, Visitor } from "../tools/visitor.js";

const TASKS = ["fanout", "rounds", "failure", "hybrid"];
/** The files of the site that the manual links back to. */
const OUTSIDE = ["index.html", "licenses.txt"];
/** The front page, and a page that only the notices in old data folders name. */
const UNLISTED = ["README.md", "upgrading.md"];
const BASE = "https://site.invalid/any/path/";

const scratch = mkdtempSync(join(tmpdir(), "gossiper-manual-"));
process.on("exit", () => rmSync(scratch, { recursive: true }));
const site = join(scratch, "site");
await buildManual(join(site, "manual"));

const filesIn = (folder) => readdirSync(folder, { recursive: true }).filter((it) => statSync(join(folder, it)).isFile());
const valuesOf = (names, html) => Array.from(html.matchAll(new RegExp(`<[^<>]*\\s(?:${names})=(["'])(.*?)\\1`, "g")), (it) => it[2]);

/** Returns what is wrong with the links of a built site, and with the further links, which are relative to the site. */
function deadLinks(folder, further = []) {
  const files = new Map(filesIn(folder).map((file) => [file, file.endsWith(".html") ? readText(folder, file) : ""]));
  const ids = new Map([...files].map(([file, html]) => [file, new Set(valuesOf("id", html))]));
  const links = [...files].flatMap(([file, html]) => valuesOf("href|src|data-sections", html).map((link) => [file, link]));
  return [...links, ...further.map((link) => ["index.html", link])].filter(([file, link]) => {
    if (/^(https?|mailto):/.test(link)) return false;
    const url = new URL(link, BASE + file);
    const target = (url.origin + url.pathname).replace(BASE, "");
    return !OUTSIDE.includes(target) && !(url.hash ? ids.get(target)?.has(decodeURIComponent(url.hash.slice(1))) : ids.has(target));
  }).map((pair) => pair.join(": "));
}

/** Builds the manual of a repository with these files, and returns the site's folder. */
async function siteOf(files) {
  const root = mkdtempSync(join(scratch, "repository-"));
  for (const [path, text] of Object.entries(files)) {
    mkdirSync(dirname(join(root, path)), { recursive: true });
    writeFileSync(join(root, path), text);
  }
  await buildManual(join(root, "site/manual"), root);
  return join(root, "site");
}

describe("the built manual", () => {
  const sections = JSON.parse(readText(site, filesIn(site).find((file) => file.startsWith("manual/sections-"))));

  test("no link, anchor, or search result is dead, also among the workbench's links", () => {
    const source = filesIn(join(SITE, "src/page")).map((file) => readText(SITE, "src/page", file)).join("\n");
    const fromWorkbench = Array.from(source.matchAll(/["'`](manual\/[^"'`]*)/g), (it) => it[1]);
    assert.deepEqual(deadLinks(site, [...fromWorkbench, ...sections.map((it) => `manual/${it.address}`)]), []);
  });

  test("every address that a release has published still leads somewhere", () => {
    const lines = filesIn(join(SITE, "test/published")).flatMap((file) => readText(SITE, "test/published", file).trim().split("\n"));
    const links = lines.map((line) => line.split(" ")).flatMap(([page, ...ids]) => [page, ...ids.map((id) => `${page}#${id}`)]);
    const dead = deadLinks(site, links.map((link) => `manual/${link}`));
    assert.deepEqual(dead, [], `add these addresses to docs/moved.txt:\n${dead.join("\n")}`);
  });

  test("the reference has each command's help, and each route and type of the API", () => {
    const textOf = (heading) => sections.find((it) => it.address.startsWith("reference/") && it.heading === heading).text;
    assert.match(textOf("gossiper check"), /--task/);
    assert.match(textOf("gossiperd serve"), /--retain-total .*GOSSIPERD_RETAIN_TOTAL/);
    const { paths, components } = JSON.parse(readText(ROOT, "crates/gossiperd-server/src/api/openapi.json"));
    for (const [path, methods] of Object.entries(paths)) {
      for (const method of Object.keys(methods)) assert.match(textOf(`${method.toUpperCase()} ${path}`), /Responses: 20\d/);
    }
    for (const [name, { properties }] of Object.entries(components.schemas)) {
      for (const field of Object.keys(properties)) assert.ok(textOf(name).includes(`${field} (`), `${name}.${field}`);
    }
    assert.doesNotMatch(readText(site, "manual/reference/http.html"), /undefined|\[object/);
  });

  test("the reference loses no line of the help, and no description, value, or media type of the API", () => {
    const flat = (text) => text.replaceAll("`", "").replace(/\s+/g, " ").trim();
    const pageText = (name) => flat(sections.filter((it) => it.address.startsWith(`reference/${name}.html`)).map((it) => it.text).join(" "));
    for (const program of ["gossiper", "gossiperd"]) {
      const [text, lines] = [pageText(program), readText(ROOT, `crates/${program}/help.txt`).split("\n")];
      assert.deepEqual(lines.filter((line) => !line.startsWith("$ ") && !text.includes(flat(line))), []);
    }
    const [text, facts] = [pageText("http"), ["map of integer", "array of string and then integer, or null", "needs no token"]];
    JSON.parse(readText(ROOT, "crates/gossiperd-server/src/api/openapi.json"), (key, value) => {
      if (["description", "summary", "enum", "examples"].includes(key)) facts.push(...[value].flat().filter((it) => typeof it === "string"));
      if (["content", "properties", "headers", "x-events"].includes(key)) facts.push(...Object.keys(value));
      if (key === "minimum") facts.push(`at least ${value}`);
      return value;
    });
    assert.deepEqual(facts.filter((fact) => !text.includes(flat(fact))), []);
  });

  test("a question finds what its key words find", () => {
    const search = searchIn(sections);
    const found = (query) => search(query, 3).best.map((it) => it.address);
    for (const { heading } of sections.filter((_, at) => at % 10 === 0)) {
      for (const start of ["What is", "How do I", "why doesn't my"]) assert.deepEqual(found(`${start} ${heading}?`), found(heading));
    }
    assert.match(found("what is gossip")[0], /^learn\/why-gossip/);
  });

  test("everyday questions find their answers first", () => {
    const search = searchIn(sections);
    const answers = {
      "how big can a message be": "daemon/api-limits.html#limits",
      "How large may a value be?": "daemon/api-limits.html#limits",
      "how long can a key be?": "daemon/api-limits.html#limits",
      "how long can a node be offline": "daemon/concepts.html#retention",
      "can I write my node in Java": "learn/start.html",
      "does clock skew matter": "daemon/troubleshooting.html#a-clock-is-wrong",
      "what is Plumtree": "learn/hybrid.html#further-reading",
    };
    assert.deepEqual(Object.fromEntries(Object.keys(answers).map((it) => [it, search(it, 1).best[0].address])), answers);
  });

  test("the search has what a lesson folds away, except for its solution", () => {
    const lesson = sections.filter((it) => it.address.startsWith("learn/tree.html")).map((it) => it.text).join(" ");
    assert.match(lesson, /may be running totals/);
    assert.doesNotMatch(lesson, /def behind|fn behind/);
  });

  test("every page in docs is in the navigation", () => {
    const listed = valuesOf("href", /<nav id="chapters".*?<\/nav>/s.exec(readText(site, "manual/index.html"))[0]);
    const pages = filesIn(join(ROOT, "docs")).filter((file) => /^[^.]+\.md$/.test(file) && !UNLISTED.includes(file));
    const missing = pages.filter((file) => !listed.includes(addressOf(`docs/${file.replace(/\.md$/, "")}`, ".html")));
    assert.deepEqual(missing, [], `list these pages in docs/README.md: ${missing.join(", ")}`);
  });

  test("no page loads a file from elsewhere, or has an id twice", () => {
    for (const file of filesIn(site).filter((it) => it.endsWith(".html"))) {
      const html = readText(site, file);
      assert.doesNotMatch(html, /<(?!a\s)[^<>]*\s(src|href)=["']?(\w+:|\/)/, file);
      assert.deepEqual(valuesOf("id", html).filter((id, at, ids) => ids.indexOf(id) !== at), [], file);
    }
  });

  test("each task's section leads to its tab in the workbench", () => {
    for (const [at, page] of ["fanout", "rounds", "tree", "hybrid"].entries()) {
      const links = valuesOf("href", readText(site, `manual/learn/${page}.html`)).filter((it) => it.includes("#task="));
      assert.deepEqual(links, [`../../index.html#task=${TASKS[at]}`]);
    }
  });

  test("a link to a missing file, or out of the repository, stops the build", async () => {
    for (const link of ["gone.md", "../../site"]) {
      await assert.rejects(siteOf({ "docs/README.md": `# Front\n\n[a](${link})` }), { message: new RegExp(`^docs/README.md links to ${link},`) });
    }
  });

  test("odd names and texts stay whole, and a wrong anchor is noticed", async () => {
    const code = "```\n<script>{{ a }}</script>\n````\n";
    const folder = await siteOf({
      "docs/README.md": "# <b>A</b> & `<i>`\n\n{% raw {{ x }} [a](../.ci/a%20b.py) [b](../.ci) [c](install.md#größe-1) [d](install.md#none)",
      "docs/install.md": "# B\n\n## Größe\n\n## Größe\n",
      ".ci/a b.py": code,
      ".ci/.secret": "",
    });
    assert.deepEqual(deadLinks(folder), ["manual/index.html: install.html#none"]);
    assert.match(readText(folder, "manual/index.html"), /<title>A &amp; &lt;i&gt; .*\{% raw \{\{ x \}\}/s);
    assert.deepEqual(filesIn(join(folder, "manual/repository")).sort(), ["dot-ci/a-b-py.html", "dot-ci/a-b-py.txt", "dot-ci/index.html"]);
    assert.equal(readText(folder, "manual/repository/dot-ci/a-b-py.txt"), code);
    assert.match(readText(folder, "manual/repository/dot-ci/a-b-py.html"), /```\n&lt;script&gt;\{\{ a \}\}&lt;\/script&gt;\n````\n<\/code>/);
  });
});

describe("the ranking", () => {
  const GAP = "and so on ".repeat(5);
  const searchOf = (texts) => searchIn(texts.map((text, address) => ({ address, page: "", heading: "", text })));
  const order = (query, ...texts) => searchOf(texts)(query, 9).best.map((it) => it.address);

  test("words in one passage beat the same words far apart", () => {
    assert.deepEqual(order("batch atomic", `batch ${GAP} atomic`, `${GAP} batch atomic`), [1, 0]);
  });

  test("a word in the heading belongs to every passage", () => {
    const search = searchIn([{ page: "", heading: "Batches", text: `${GAP} atomic` }, { page: "", heading: "Other", text: `${GAP} atomic batch` }]);
    assert.equal(search("batch atomic", 1).best[0].heading, "Batches");
  });

  test("a synonym is found and marked, but ranks below the word itself", () => {
    assert.deepEqual(order("deleting", "It is removed.", "It is deleted.", "It stays."), [1, 0]);
    const { isExact, best } = searchOf(["It is removed."])("deleting", 1);
    assert.deepEqual([isExact, best[0].excerpt], [false, ["It is ", "removed", "."]]);
  });

  test("a compound stands for its parts only if the manual doesn't have it", () => {
    assert.deepEqual(order("disk-space", "space on the disk", "nothing"), [0]);
    for (const query of ["--retain-total", "retain-to"]) assert.deepEqual(order(query, "retain a total", "--retain-total"), [1]);
  });

  test("two forms of a word count once, and a query without words finds nothing", () => {
    assert.deepEqual(order("retry retries batch", "batch", "retry"), [0, 1]);
    assert.deepEqual(order(" -?", "batch"), []);
  });
});

describe("the manual in a browser", () => {
  let started, host, page, reader;
  const statuses = new Set();

  before(async () => {
    [started, host] = [await startBrowser(), await serve(0, site)];
    host.server.on("request", (_request, response) => response.on("finish", () => statuses.add(response.statusCode)));
    page = await started.browser.newPage();
    reader = new Visitor(page);
  });
  after(() => started.close().finally(() => host.server.close()));

  const open = (address) => page.goto(`${host.url}manual/${address}`);
  const follow = (selector) => Promise.all([page.waitForNavigation(), page.click(selector)]);

  /** Types as a reader would, and returns the addresses of the results. */
  async function search(text) {
    await open("daemon/recipes/presence.html");
    await page.keyboard.type(`/${text}`);
    await reader.sees("#found-count", "section");
    return (await page.$$eval("#found a", (links) => links.map((it) => it.href))).map((it) => it.replace(`${host.url}manual/`, ""));
  }

  test("the navigation begins with learning, and leads from page to page", async () => {
    await open("");
    assert.deepEqual(await page.$$eval("#chapters p", (all) => all.map((it) => it.textContent)), ["Learn gossip", "Use the daemon", "Change gossiper"]);
    await follow("[rel=next]");
    assert.equal(page.url(), `${host.url}manual/learn/why-gossip.html`);
    await follow("#chapters a[href='mechanisms.html']");
    assert.equal(await reader.text("#chapters [aria-current]"), await reader.text("h1"));
  });

  test("the address of a moved section or page leads to its new place", async () => {
    for (const [old, place] of [["daemon/api.html#positions", "daemon/streams.html#positions"], ["learn/four-tasks.html", "learn/start.html#the-lessons"]]) {
      await open(old);
      await page.waitForFunction((end) => location.href.endsWith(end) && document.readyState === "complete", { timeout: 120_000 }, place);
    }
  });

  test("an example is shown as it is in the repository", async () => {
    await open("repository/index.html");
    await follow("article a[href$='fanout-py.html']");
    assert.equal(await reader.text("article pre"), readText(ROOT, "examples/fanout.py"));
  });

  test("the search finds titles, names, flags, beginnings, misspelled words, and questions", async () => {
    const cases = {
      "virtual time": /^learn\/virtual-time/, "check_acks": /^(learn|repository\/PROTOCOL)/, "--retain-total": /^(daemon|reference)\//,
      "troublesh": /^daemon\/troubleshooting/, "invalidaton": /^daemon\/recipes\/cache-invalidation/,
      "how do I rotate the secret?": /^daemon\/maintenance/,
    };
    for (const [text, best] of Object.entries(cases)) assert.match((await search(text))[0], best, text);
    await search("check_acks");
    assert.match(await reader.text("#found mark"), /^check_acks/);
    assert.deepEqual(await search("<zzqqzzqq>"), []);
  });

  test("the keyboard opens a result at its section", async () => {
    const [, second] = await search("conditional writes");
    await page.keyboard.press("ArrowDown");
    await page.keyboard.press("ArrowDown");
    await Promise.all([page.waitForNavigation(), page.keyboard.press("Enter")]);
    assert.equal(page.url(), `${host.url}manual/${second}`);
  });

  test("on a phone, no page is wider than the screen, and the contents are one tap away", async () => {
    await page.setViewport({ width: 360, height: 700 });
    for (const address of ["learn/start.html", "daemon/api.html", "repository/index.html", "repository/examples/fanout-py.html"]) {
      await open(address);
      assert.ok(await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth), address);
    }
    await open("learn/hybrid.html");
    assert.ok(await page.$eval(".table", (it) => it.scrollWidth <= it.clientWidth), "a table of short texts needs no scrolling");
    await follow("#to-contents");
    assert.equal(page.url(), `${host.url}manual/index.html`);
  });

  test("a page that is opened as a file says that the search needs a server", { skip: IS_FIREFOX && "Puppeteer lets Firefox fetch files" }, async () => {
    await page.goto(pathToFileURL(join(site, "manual/index.html")).href);
    await page.type("#query", "gossip");
    await reader.sees("#found-count", "needs a web server");
  });

  test("no script has failed, and no file was missing", () => assert.deepEqual([reader.errors, [...statuses]], [[], [200]]));
});
