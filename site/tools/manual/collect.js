// Finds what the manual consists of: its front page, and every file that a chain of links leads to.

import { isUtf8 } from "node:buffer";
import { readdirSync, readFileSync, statSync } from "node:fs";
import { join, posix } from "node:path";
import { addressOf, FRONT_PAGE } from "./addresses.js";
import { fenced, headings, languageOf, linksIn, markdown } from "./markdown.js";
import { REFERENCES } from "./reference.js";

/**
 * @typedef {object} Page
 * @property {string} path Its file or folder in the repository.
 * @property {string} address
 * @property {string} title
 * @property {string} text Its Markdown, which is made up for a source file or a folder.
 * @property {import("markdown-it").Token[]} tokens
 * @property {boolean} isProse The page explains something, so the search covers it.
 * @property {Record<string, string>} links For each link into the repository, as it is written, the address with its anchor.
 * @property {{ id: string, address: string }[]} moves Where its former sections are now. An empty id stands for the whole page.
 * @property {{ address: string, name: string }} [download] The unchanged source file.
 */

const MOVED = "docs/moved.txt";
const IMAGE = /\.(png|jpg|svg)$/;
const ELSEWHERE = /^([a-z][a-z\d+.-]*:|\/\/|#)/i;

/** @param {string} path @param {string} code */
const sourceText = (path, code) => `# \`${path}\`\n\n${fenced(languageOf(path, code), code)}`;

/** Subfolders and hidden files are left out, since they may be what a build has left there. @param {string} path @param {string} folder */
function folderText(path, folder) {
  const names = readdirSync(folder, { withFileTypes: true }).filter((it) => it.isFile() && !it.name.startsWith(".")).map((it) => it.name);
  return `# \`${path}\`\n\n${names.sort().map((name) => `- [\`${name}\`](<${name}>)\n`).join("")}`;
}

/** The path and the anchor that a link names. @param {string} from The path of the file with the link. @param {string} link */
function targetOf(from, link) {
  const [file, anchor = ""] = link.split("#");
  return [posix.join(from.replace(/[^/]*$/, ""), decodeURIComponent(file)).replace(/\/$/, ""), anchor];
}

/** The first page is the front page. `files` has the images and downloads by their addresses. @param {string} root The repository. */
export function collect(root) {
  /** @type {Page[]} */
  const pages = [];
  /** @type {Map<string, string | Uint8Array>} */
  const files = new Map();
  /** @type {Map<string, string>} */
  const addresses = new Map();
  /** @param {string} path */
  const statusOf = (path) => statSync(join(root, path), { throwIfNoEntry: false });

  /** @param {string} path @param {string} address @param {string} text @param {Partial<Page>} more */
  function addPage(path, address, text, more = {}) {
    const tokens = markdown.parse(text, {});
    pages.push({ path, address, text, tokens, title: headings(tokens)[0]?.text ?? path, isProse: false, links: {}, moves: [], ...more });
    return address;
  }

  /** @param {string} path @returns {string} */
  function add(path) {
    if (statusOf(path)?.isDirectory()) {
      const readme = posix.join(path, "README.md");
      return statusOf(readme) ? include(readme) : addPage(`${path}/`, addressOf(`${path}/README`, ".html"), folderText(path, join(root, path)));
    }
    const [content, extension] = [readFileSync(join(root, path)), posix.extname(path)];
    const stem = path.slice(0, path.length - extension.length);
    if (path in REFERENCES) return addPage(path, REFERENCES[path].address, REFERENCES[path].render(content.toString()), { isProse: true });
    if (extension === ".md") return addPage(path, addressOf(stem, ".html"), content.toString(), { isProse: true });
    if (IMAGE.test(path) || !isUtf8(content)) {
      files.set(addressOf(stem, extension), content);
      return addressOf(stem, extension);
    }
    const download = { address: addressOf(path, ".txt"), name: posix.basename(path) };
    files.set(download.address, content);
    return addPage(path, addressOf(path, ".html"), sourceText(path, content.toString()), { download });
  }

  /** Adds a file or a folder once, and returns its address. @param {string} path */
  function include(path) {
    const address = addresses.get(path) ?? add(path);
    addresses.set(path, address);
    return address;
  }

  /** Adds the target of a link, and returns its address with the anchor. @param {string} from A path. @param {string} link */
  function follow(from, link) {
    const [path, anchor] = targetOf(from, link);
    if (path.startsWith("..") || !statusOf(path)) throw new Error(`${from} links to ${link}, which isn't in the repository: correct the link`);
    return include(path) + (anchor ? `#${anchor}` : "");
  }

  /** Lets a published address lead to its new place. A removed file leaves a page with only that link. @param {string} old @param {string} place */
  function redirect(old, place) {
    const [path, id] = targetOf(MOVED, old);
    const address = statusOf(path) ? include(path) : addressOf(path.replace(/\.md$/, ""), ".html");
    if (!pages.some((page) => page.address === address)) addPage(path, address, "# This page has moved\n");
    pages.find((page) => page.address === address)?.moves.push({ id, address: follow(MOVED, place) });
  }

  include(FRONT_PAGE);
  for (const [, old, place] of (statusOf(MOVED) ? readFileSync(join(root, MOVED), "utf8") : "").matchAll(/^([^#\s]\S*)(?:[ \t]+(\S+))?/gm)) {
    if (place) redirect(old, place);
    else follow(MOVED, old);
  }
  // The loop also visits the pages that it adds.
  for (const page of pages) {
    for (const link of linksIn(page.tokens).filter((it) => !ELSEWHERE.test(it))) page.links[link] = follow(page.path, link);
  }
  return { pages, files };
}
