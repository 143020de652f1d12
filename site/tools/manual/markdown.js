// Reads Markdown as GitHub does, and renders it with the links of the site.

import { posix } from "node:path";
import GithubSlugger from "github-slugger";
import highlighter from "highlight.js";
import MarkdownIt from "markdown-it";
import { LESSONS } from "../steps.js";
import { between, WORKBENCH } from "./addresses.js";

/** @import { Token } from "markdown-it" */

/** In each lesson, the heading of the steps gets a link to the task's tab in the workbench. */
const TASK_HEADINGS = new Map(Object.entries(LESSONS).map(([task, page]) => [`${page}.html#the-steps`, task]));
/** Code of this length fits into a line on a phone. */
const UNBROKEN_CHARACTERS = 24;
/** In a narrow column on a phone, a longer text would take many lines. */
const SHORT_CELL_CHARACTERS = 40;
/** @type {Record<string, string>} */
const LINK_ATTRIBUTES = { link_open: "href", image: "src" };

export const markdown = new MarkdownIt({
  html: true,
  highlight: (code, language) => (highlighter.getLanguage(language) ? highlighter.highlight(code, { language }).value : ""),
});

/** The language of a source file, for highlighting. @param {string} path @param {string} code */
export function languageOf(path, code) {
  const name = posix.extname(path).slice(1) || /^#!.*?\b(bash|sh|python|node)/.exec(code)?.[1] || "";
  return highlighter.getLanguage(name) ? name : "text";
}

/** A listing in Markdown, whose fence is longer than any in the code. @param {string} language @param {string} code */
export function fenced(language, code) {
  const longest = (code.match(/`+/g) ?? []).reduce((length, run) => Math.max(length, run.length), 2);
  const fence = "`".repeat(longest + 1);
  return `${fence}${language}\n${code.replace(/\n$/, "")}\n${fence}\n`;
}

/** A line of text without its markup. @param {Token} inline */
export const plain = (inline) => (inline.children ?? [])
  .map(({ type, content }) => (type.endsWith("break") ? " " : type === "text" || type === "code_inline" ? content : "")).join("");

/** @param {Token} token @param {string} name */
const attributeOf = (token, name) => String(token.attrGet(name) ?? "");

/**
 * Eleventy passes a page's data as `env`. While the pages are still being collected, there is none.
 * @param {unknown} env
 */
const pageOf = (env) => /** @type {{ address: string, links?: Record<string, string> }} */ (env);

/** `at` is the index of the heading's first token. @param {Token[]} tokens */
export const headings = (tokens) => tokens.flatMap((token, at) =>
  token.type === "heading_open" ? [{ at, tag: token.tag, id: attributeOf(token, "id"), text: plain(tokens[at + 1]) }] : []);

/** @param {Token[]} tokens */
const linkTokens = (tokens) => tokens.flatMap((token) => token.children ?? []).filter((token) => token.type in LINK_ATTRIBUTES);

/** The targets of links and images, as they are written. @param {Token[]} tokens */
export const linksIn = (tokens) => linkTokens(tokens).map((token) => attributeOf(token, LINK_ATTRIBUTES[token.type]));

markdown.core.ruler.push("anchors", ({ tokens }) => {
  const slugger = new GithubSlugger();
  for (const { at, text } of headings(tokens)) tokens[at].attrSet("id", slugger.slug(text));
});

markdown.core.ruler.push("addresses", ({ tokens, env }) => {
  const page = pageOf(env);
  for (const token of linkTokens(tokens)) {
    const attribute = LINK_ATTRIBUTES[token.type];
    const address = page.links?.[attributeOf(token, attribute)];
    if (address) token.attrSet(attribute, between(page.address, address));
  }
});

const { rules } = markdown.renderer;
rules.heading_close = (tokens, at, _options, env) => {
  const { address } = pageOf(env);
  const id = markdown.utils.escapeHtml(attributeOf(tokens[at - 2], "id"));
  const task = TASK_HEADINGS.get(`${address}#${id}`);
  const anchor = `<a class="anchor" href="#${id}" aria-label="Link to this section"></a></${tokens[at].tag}>\n`;
  return task ? `${anchor}<p><a class="task" href="${between(address, WORKBENCH)}#task=${task}">Open this task in the workbench</a></p>\n` : anchor;
};

// A browser would break a flag such as `--retain-total` after any dash.
rules.code_inline = (tokens, at) =>
  `<code${tokens[at].content.length <= UNBROKEN_CHARACTERS ? ' class="unbroken"' : ""}>${markdown.utils.escapeHtml(tokens[at].content)}</code>`;

// A table or a listing that is wider than the screen scrolls by itself, also with the keyboard.
rules.table_open = () => '<div class="table" tabindex="0"><table>\n';
rules.table_close = () => "</table></div>\n";
rules.td_open = (tokens, at, options, _env, renderer) => {
  if (plain(tokens[at + 1]).length > SHORT_CELL_CHARACTERS) tokens[at].attrSet("class", "long");
  return renderer.renderToken(tokens, at, options);
};
const fence = /** @type {NonNullable<typeof rules.fence>} */ (rules.fence);
rules.fence = (...call) => fence(...call).replace("<pre>", '<pre tabindex="0">');
