// Shows the evidence of a diagnostic: its messages, its values, and what it knows about the code. The editor beside it has the
// code itself, so an excerpt becomes marks in the editor, and only its facts are quoted.

import { el } from "play:report.js";
import { prose } from "./dom.js";

/** @import { Diagnostic, Event, Excerpt } from "../diagnostic.js" */
/** @typedef {(line: number) => void} OnLine Is called after a click on something that names a line. */

/** Lines that are farther apart than this may not be in the editor's view together, so each part gets its own button. */
const GAP_LINES_MAX = 8;

/** The lines that ran, and those with a fact. If two excerpts have a line, its fact wins. @param {Diagnostic} diagnostic */
export function marksOf({ excerpts }) {
  const lines = excerpts.flatMap((it) => it.lines).filter(({ state, fact }) => fact || state === "ran");
  const ordered = [...lines.filter((it) => !it.fact), ...lines.filter((it) => it.fact)];
  return [...new Map(ordered.map(({ number, fact }) => [number, { number, fact }])).values()];
}

/** The line at which an excerpt is best seen: its fact, or the middle of what ran. @param {Pick<Excerpt, "lines">} excerpt */
function centerOf({ lines }) {
  const ran = lines.filter((it) => it.state === "ran");
  return (lines.find((it) => it.fact) ?? ran[ran.length >> 1] ?? lines[0])?.number;
}

/** The line to bring into view. In a traceback, that is the innermost frame. @param {Diagnostic} diagnostic */
export function focusOf({ excerpts, topic }) {
  const excerpt = excerpts.at(topic === "crash" ? -1 : 0);
  return excerpt && centerOf(excerpt);
}

/** @param {string} label @param {number} line @param {OnLine} onLine */
const lineButton = (label, line, onLine) => el("button", { type: "button", class: "line", title: "Show this in the editor", onclick: () => onLine(line) }, label);

/** @param {Event} event @param {OnLine} onLine */
function eventRow(event, onLine) {
  const time = el("td", { class: "time" }, event.at === null ? "" : `${Math.round(event.at)} ms`);
  if (event.kind === "fault") return el("tr", { class: "fault" }, time, el("td", { colspan: 3 }, prose(event.text)));
  if (event.kind === "log") return el("tr", {}, time, el("td", { class: "route" }, `${event.from} logs`), el("td", { colspan: 2 }, event.text));
  const place = el("td", { class: "place" }, event.line ? lineButton(`line ${event.line}`, event.line, onLine) : null);
  if (event.kind === "output") return el("tr", { class: "wrong" }, time, el("td", { class: "route" }, `${event.from} prints`), el("td", {}, event.text), place);
  const body = el("td", {}, el("b", {}, event.type), ` ${event.fields}`, event.fate ? el("em", {}, " ", prose(event.fate)) : null);
  return el("tr", { class: event.is_wrong && "wrong" }, time, el("td", { class: "route" }, `${event.from} → ${event.to}`), body, place);
}

/** Splits lines that lie far apart, such as a handler and the function that it calls. @param {Excerpt["lines"]} lines */
function partsOf(lines) {
  const starts = lines.flatMap(({ number }, place) => (place === 0 || number - lines[place - 1].number > GAP_LINES_MAX ? [place] : []));
  return starts.map((start, index) => lines.slice(start, starts[index + 1]));
}

/** @param {Excerpt} excerpt @param {OnLine} onLine */
function excerptView({ title, lines, values }, onLine) {
  const place = el("span", { class: "places" }, partsOf(lines).map((part) => {
    const [first, last] = [part[0].number, part[part.length - 1].number];
    return lineButton(first === last ? `line ${first}` : `lines ${first}–${last}`, centerOf({ lines: part }), onLine);
  }));
  const facts = lines.filter((it) => it.fact).map(({ number, text }) => el("pre", { class: "quoted" }, el("span", {}, `${number}`), text.trim()));
  const read = values.map(({ name, value }) => el("li", {}, el("b", {}, name), ` = ${value}`));
  return el("div", { class: "excerpt" }, el("p", {}, el("span", {}, prose(title)), place), facts, read.length > 0 ? el("ul", { class: "values" }, read) : null);
}

/** @param {string[] | undefined} lines @param {string} [title] */
const block = (lines, title) => (lines?.length ? [title ? el("p", {}, title) : [], el("pre", { class: "block" }, lines.join("\n"))].flat() : []);

/** The sentences that follow the headline. Only the installed program has flags. @param {Diagnostic} diagnostic */
export const adviceOf = ({ details, next }) => [...details, ...next.hints.filter((hint) => !hint.flag).map((hint) => hint.text)];

/** Everything but the sentences and the background. @param {Diagnostic} diagnostic @param {OnLine} onLine @returns {HTMLElement[]} */
export function evidenceOf({ events, aliases, comparison, excerpts, exception, stderr }, onLine) {
  const names = aliases.map(({ name, value }) => `${name} stands for ${value}`).join(", ");
  return [
    ...(events.length > 0 ? [el("table", { class: "events", "aria-label": "The messages that matter" }, el("tbody", {}, events.map((it) => eventRow(it, onLine))))] : []),
    ...(names ? [el("p", { class: "small" }, `${names}.`)] : []),
    ...block(comparison),
    ...excerpts.map((it) => excerptView(it, onLine)),
    ...block(exception?.lines),
    ...block(stderr?.lines, `The last lines on ${stderr?.node ? `${stderr.node}’s ` : ""}stderr:`),
  ];
}
