// Shows the verdict, the evidence for the first failure, and the list of rules.

import { count, el, icon } from "play:report.js";
import { adviceOf, evidenceOf } from "./diagnostic.js";
import { byId, prose, unfold } from "./dom.js";

/** @import { Diagnostic } from "../diagnostic.js" */
/** @import { Criterion, Progress, Ruling } from "../protocol.js" */
/** @import { Verdict } from "./verdict.js" */
/** @typedef {keyof typeof STATUSES} Status */

const CIRCLE = "M12 2a10 10 0 1 1 0 20a10 10 0 1 1 0-20";
/** The word and the sign of each status. */
const STATUSES = {
  waiting: ["", "M12 12v.1"],
  pass: ["passed", "M7 12.4l3.4 3.4L17 9"],
  fail: ["failed", "M8.2 8.2l7.6 7.6M15.8 8.2l-7.6 7.6"],
  warning: ["warning", "M12 7v6M12 17v.1"],
  note: ["advice", "M12 11v6M12 7v.1"],
  not_reached: ["not reached", "M8 12h8"],
};
const PHASES = {
  samples: "Playing the samples",
  probing: "Finding out how your node works",
  playing: "Playing scenarios",
  confirming: "Confirming a failure",
  shrinking: "Making the failing run as short as possible",
};
/** After any other ending, the page itself may have caused a rule's status. */
const KEEP_RULES = ["pass", "fail", "undecided", "stopped"];
/** Beside any other verdict, the figures of an earlier pass would only distract. */
const KEEP_FIGURES = ["running", "pass", "stopped"];

/** @param {string[]} texts */
const paragraphs = (texts) => texts.map((text) => el("p", {}, prose(text)));

export class Results {
  #onLine;
  /** @type {Map<string, { criterion: Criterion, item: HTMLElement }>} */
  #items = new Map();
  /** The rule that the verdict is about. It needs no second line in sight. @type {string | undefined} */
  #headlined;

  /** @param {(line: number, diagnostic: Diagnostic) => void} onLine Is called after a click on something that names a line. */
  constructor(onLine) {
    this.#onLine = onLine;
  }

  clear() {
    for (const id of ["verdict", "failure", "rules", "stderr", "stale", "races", "again"]) byId(id).hidden = true;
    for (const id of ["findings", "rule-list", "remarks", "stderr-lines"]) byId(id).replaceChildren();
    this.#items.clear();
    this.#headlined = undefined;
    unfold("all-rules", false);
    delete byId("verdict").dataset.kind;
    byId("output").classList.remove("occupied");
  }

  /** @param {Verdict} verdict @param {HTMLElement[]} buttons */
  showVerdict({ kind, label, rule, title, texts, failure }, buttons = []) {
    byId("verdict").hidden = false;
    byId("verdict").dataset.kind = kind;
    byId("output").classList.toggle("occupied", !KEEP_FIGURES.includes(kind));
    byId("verdict-label").replaceChildren(el("b", {}, label), " ", ...prose(rule ?? ""));
    byId("verdict-title").replaceChildren(...prose(title));
    byId("verdict-texts").replaceChildren(...paragraphs(texts));
    byId("verdict-buttons").replaceChildren(...buttons);
    byId("announcement").textContent = `${label}. ${title}`;
    const evidence = failure?.diagnostic ? this.#evidence(failure.diagnostic) : [];
    byId("failure").hidden = evidence.length === 0;
    byId("failure").replaceChildren(...evidence);
    byId("again").hidden = kind === "running";
    this.#headlined = failure?.id;
    this.#arrange();
    const hasResults = [...this.#items.values()].some(({ item }) => item.dataset.status !== "waiting");
    byId("rules").hidden = !(hasResults && KEEP_RULES.includes(kind));
  }

  /** @param {Progress} progress */
  showProgress({ phase, played, total }) {
    byId("verdict-texts").replaceChildren(el("p", {}, total ? `${PHASES[phase]}: ${played} of ${total}` : PHASES[phase]));
  }

  /** @param {Criterion[]} criteria */
  showCriteria(criteria) {
    this.#items = new Map(criteria.map((criterion) => [criterion.id, { criterion, item: el("li", { "data-id": criterion.id }) }]));
    for (const { id } of criteria) this.#fill(id, "waiting");
    this.#arrange();
    byId("rules").hidden = false;
  }

  /** @param {string} id @param {Ruling["status"]} status */
  showPreview(id, status) {
    if (this.#items.get(id)?.item.dataset.status === status) return;
    this.#fill(id, status);
    this.#arrange();
  }

  /** @param {Ruling} ruling */
  showRuling({ id, status, reason, diagnostic }) {
    this.#fill(id, status, diagnostic ? this.#report(diagnostic) : paragraphs(status === "not_reached" && reason ? [reason] : []));
    this.#arrange();
  }

  /** Shows a traceback that has broken no rule. @param {Diagnostic} diagnostic */
  showCrash(diagnostic) {
    const item = el("li", { "data-status": "warning" }, ruleView("warning", prose(diagnostic.headline), this.#evidence(diagnostic)));
    byId("findings").prepend(item);
  }

  /** Adds a sentence below the folded rules. @param {string} text */
  showRemark(text) {
    byId("remarks").append(...paragraphs([text]));
  }

  /** @param {Diagnostic} diagnostic */
  #evidence(diagnostic) {
    return evidenceOf(diagnostic, (line) => this.#onLine(line, diagnostic));
  }

  /** @param {Diagnostic} diagnostic */
  #report(diagnostic) {
    const background = el("div", { class: "small" }, paragraphs(diagnostic.background));
    return [el("p", {}, el("strong", {}, prose(diagnostic.headline))), ...paragraphs(adviceOf(diagnostic)), ...this.#evidence(diagnostic), background];
  }

  /** @param {string} id @param {Status} status @param {HTMLElement[]} report */
  #fill(id, status, report = []) {
    const known = this.#items.get(id);
    if (!known) return;
    const { criterion: { name, source }, item } = known;
    item.dataset.status = status;
    item.replaceChildren(ruleView(status, [source === "sample" ? "Sample: " : "", ...prose(name)], report));
  }

  /** A rule that needs the user's attention gets a line in sight. The others fold into the tally. */
  #arrange() {
    const all = [...this.#items.values()];
    const isRemarkable = (/** @type {(typeof all)[number]} */ { criterion, item: { dataset: { status } } }) => {
      if (status === "not_reached") return criterion.source !== "advice" && byId("verdict").dataset.kind === "pass";
      return status !== "pass" && status !== "waiting" && criterion.id !== this.#headlined;
    };
    for (const [id, isInSight] of /** @type {const} */ ([["findings", true], ["rule-list", false]])) {
      const items = all.filter((it) => isRemarkable(it) === isInSight).map(({ item }) => item);
      // Moving an element would take its focus away.
      if (items.some((item) => item.parentElement !== byId(id))) byId(id).append(...items);
    }
    const passes = all.filter(({ item }) => item.dataset.status === "pass").length;
    byId("tally").textContent = `${passes} of ${count(all.length, "sample and rule", "samples and rules")} passed`;
  }
}

/** @param {Status} status @param {(Node | string)[]} name @param {HTMLElement[]} report */
function ruleView(status, name, report) {
  const [word, sign] = STATUSES[status];
  const head = [icon([CIRCLE, sign]), el("span", {}, name), el("small", {}, word)];
  if (report.length === 0) return el("div", { class: "rule" }, head);
  return el("details", {}, el("summary", { class: "rule" }, head), el("div", { class: "evidence" }, report));
}
