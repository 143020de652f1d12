// After a pass, measures the program with `gossiper compare`, and chooses the programs that the figures show.
//
// Whatever should have a row, but has no figures yet, is measured, one program after the other. So a measurement that gave way
// to a check is made up for after the next pass.

import { cut, messageOf } from "../text.js";
import { Attempts } from "./attempts.js";
import { byId } from "./dom.js";
import { Figures, wordsOf } from "./figures.js";
import { questionOf, readingOf } from "./lessons.js";
import { runOn } from "./runner.js";
import { TASK_NAMES } from "./submission.js";
import { TASKS } from "./tasks.js";

/** @import { Ending, Submission, TaskName } from "../protocol.js" */
/** @import { Desk } from "./desk.js" */
/** @import { Entry } from "./figures.js" */
/** @import { Runner } from "./runner.js" */
/** @typedef {{ name: string, task: TaskName, code: string, attempts: Attempts, shelf: import("./attempts.js").Shelf }} Subject A program to measure. */

/** Each task has a color, and the line's style tells whose program it is. */
const COLORS = { fanout: "type-3", rounds: "type-1", failure: "type-2", hybrid: "type-0" };
const GUEST_COLOR = "type-6";

/** A guest's attempts are never stored. */
const unstored = () => new Attempts(() => ({ getItem: () => null, setItem: () => { throw new Error("not stored"); } }));

/** @param {Subject} one @param {Subject} other */
const isSame = (one, other) => one.attempts === other.attempts && one.shelf === other.shelf && one.task === other.task && one.code === other.code;

export class Measurements {
  #runner;
  #desk;
  #attempts = new Attempts(() => localStorage);
  #guests = unstored();
  /** The user's file that the guest's attempts belong to, if any. @type {string | undefined} */
  #fileName;
  #figures = new Figures();
  /** The programs that have passed and await their measurement, the oldest first. The user may have edited them since. @type {Subject[]} */
  #passes = [];
  /** The programs that the page can't measure. They aren't tried again. @type {Subject[]} */
  #hopeless = [];
  /** The running measurement. @type {{ name: string, control: AbortController } | undefined} */
  #running;
  /** Why a program of the last series has no figures. */
  #trouble = "";
  /** Is called when measuring begins or ends. */
  onChange = () => {};

  /** @param {Promise<Runner>} runner @param {Desk} desk */
  constructor(runner, desk) {
    this.#runner = runner;
    this.#desk = desk;
    byId("measure").onclick = () => this.#measureMissing();
    byId("examples").onclick = () => this.showExamples(!this.#attempts.showsExamples);
    addEventListener("storage", ({ key }) => (key?.startsWith("gossiper-draft-") ? this.onEdit() : this.show()));
    addEventListener("pageshow", ({ persisted }) => persisted && this.show());
  }

  get isRunning() {
    return this.#running !== undefined;
  }

  /** Whether the program in the editor has passed. */
  get isSolved() {
    return this.#shown.hasPassed(this.#desk.task, this.#desk.editor.code);
  }

  /** The attempts that belong to the program in the editor. */
  get #shown() {
    return this.#desk.hasGuest ? this.#guests : this.#attempts;
  }

  /** @param {Submission} submission @param {boolean} isPass */
  noteVerdict({ task, code }, isPass) {
    this.#shown.noteVerdict(task, code, isPass);
    const pass = this.#subject(this.#shown, task, code);
    const others = this.#passes.filter((it) => !isSame(it, pass));
    // Only two attempts get a row, so an even older pass needs no figures.
    const outdated = others.filter((it) => isSame(it, { ...pass, code: it.code })).slice(0, -1);
    this.#passes = isPass ? [...others.filter((it) => !outdated.includes(it)), pass] : others;
    if (isPass) this.#measureMissing();
    else this.show();
  }

  /** @param {boolean} isShown */
  showExamples(isShown) {
    this.#attempts.showsExamples = isShown;
    if (isShown) this.#measureMissing();
    else this.show();
  }

  /** The editor shows another program. A running measurement goes on, so that its row joins the next task's chart. */
  onOpen() {
    // A user who edits a file elsewhere, and opens it again, compares it with its previous attempt.
    if (!this.#fileName || this.#fileName !== this.#desk.fileName) {
      this.#passes = this.#passes.filter((it) => it.attempts !== this.#guests);
      this.#guests = unstored();
    }
    this.#fileName = this.#desk.fileName;
    this.#trouble = "";
    this.show();
  }

  /** The guest has become the draft. Its pass, its figures, and a running measurement go with it. */
  onAdopt() {
    this.#attempts.adopt(this.#guests, this.#desk.task, this.#desk.editor.code);
    for (const pass of this.#passes.filter((it) => it.attempts === this.#guests)) Object.assign(pass, this.#subject(this.#attempts, pass.task, pass.code));
  }

  onEdit() {
    this.#desk.showPasses((task) => this.#hasPassed(task));
    this.#showStatus();
  }

  stop() {
    this.#running?.control.abort();
    this.#running = undefined;
    this.#showStatus();
    this.onChange();
  }

  /** @param {TaskName} task */
  #hasPassed(task) {
    return this.#attempts.hasPassed(task, this.#desk.draftOf(task));
  }

  /** @param {Attempts} attempts @param {TaskName} task @param {string} code @returns {Subject} */
  #subject(attempts, task, code) {
    return { name: attempts === this.#guests ? "this program" : `your node for ${TASKS[task].title}`, task, code, attempts, shelf: "figures" };
  }

  /** The programs that lack their figures, the open task's first. A draft may have passed before a reload. */
  #missing() {
    const attempts = this.#attempts;
    const drafts = TASK_NAMES.filter((task) => this.#hasPassed(task)).map((task) => this.#subject(attempts, task, this.#desk.draftOf(task)));
    const own = [...this.#passes, ...drafts];
    /** @type {Subject[]} */
    const examples = TASK_NAMES.map((task) => ({ name: `the example for ${TASKS[task].title}`, task, code: TASKS[task].solution, attempts, shelf: "example" }));
    const isOpen = (/** @type {Subject} */ { task }) => task === this.#desk.task;
    return [...own.filter(isOpen), ...own.filter((it) => !isOpen(it)), ...(attempts.showsExamples ? examples : [])]
      .filter((it) => it.attempts.lacksFigures(it.shelf, it.task, it.code) && !this.#hopeless.some((other) => isSame(it, other)));
  }

  async #measureMissing() {
    if (this.#running) return this.show();
    const control = new AbortController();
    this.#trouble = "";
    for (let [subject] = this.#missing(); subject; [subject] = this.#missing()) {
      this.#running = { name: subject.name, control };
      this.show();
      this.onChange();
      const ending = await runOn(this.#runner, { command: "compare", task: subject.task, code: subject.code }, control.signal);
      if (control.signal.aborted) return;
      this.#keep(subject, ending);
    }
    this.#passes = [];
    this.#running = undefined;
    this.show();
    this.onChange();
  }

  /** @param {Subject} subject @param {Ending} ending */
  #keep(subject, ending) {
    const { name, task, code, attempts, shelf } = subject;
    this.#passes = this.#passes.filter((it) => !isSame(it, subject));
    const unfinished = ending.kind === "measured" ? ending.comparison.cases.find(({ rows }) => rows[0].runs === 0) : undefined;
    if (ending.kind === "measured" && !unfinished) attempts.add(shelf, task, code, ending.comparison);
    if (!attempts.lacksFigures(shelf, task, code)) return;
    this.#hopeless.push(subject);
    const reason = "reason" in ending ? ending.reason : (unfinished?.rows[0].problems[0] ?? "a run has ended early");
    this.#trouble = `The page couldn’t measure ${name}, which changes no verdict. The reason: ${cut(reason).replace(/\.$/, "")}.`;
  }

  /** The rows, in the order of the tasks. Only the open task also shows its previous attempt. @returns {Entry[]} */
  #entries() {
    const { task: open, hasGuest } = this.#desk;
    return TASK_NAMES.flatMap((task) => {
      const [{ title }, color, isOpen] = [TASKS[task], COLORS[task], task === open];
      const [latest, previous] = this.#attempts.of("figures", task).map((it) => it.comparison);
      const [guest, earlierGuest] = this.#guests.of("figures", task).map((it) => it.comparison);
      const example = this.#attempts.showsExamples ? this.#attempts.of("example", task)[0]?.comparison : undefined;
      const candidates = [
        { id: "guest", name: "This program", comparison: guest, look: { color: GUEST_COLOR, width: 3 }, isMain: true },
        { id: "guest-previous", name: "This program (before)", comparison: earlierGuest, look: { color: GUEST_COLOR, width: 2, dash: [7, 4] }, isMain: false },
        { id: task, name: `${title} (yours)`, comparison: latest, look: { color, width: isOpen ? 3 : 2 }, isMain: isOpen && !hasGuest },
        { id: "previous", name: `${title} (before)`, comparison: isOpen && !hasGuest ? previous : undefined, look: { color, width: 2, dash: [7, 4] }, isMain: false },
        { id: `example-${task}`, name: `${title} (example)`, comparison: example, look: { color, width: 2, dash: [2, 3] }, isMain: false },
      ];
      return candidates.flatMap(({ comparison, ...rest }) => (comparison ? [{ ...rest, comparison }] : []));
    });
  }

  show() {
    const { task } = this.#desk;
    const entries = this.#entries();
    const main = entries.find((it) => it.isMain);
    const hasOwn = Boolean(main) || this.isSolved || this.#passes.some((it) => it.task === task && it.attempts === this.#shown) || Boolean(this.#trouble);
    const following = TASK_NAMES[TASK_NAMES.indexOf(task) + 1];
    byId("figures").hidden = !hasOwn && !this.#attempts.showsExamples;
    byId("figures-title").textContent = hasOwn ? `How good is ${this.#desk.hasGuest ? "this" : "your"} node?` : "How do the protocols compare?";
    byId("examples").textContent = this.#attempts.showsExamples ? "Hide the examples" : "Add the examples";
    byId("next").hidden = !hasOwn || !following;
    byId("next").textContent = following ? `Next: ${TASKS[following].title}` : "";
    byId("next").onclick = () => byId(`task-${following}`).click();
    byId("beyond").hidden = !hasOwn || Boolean(following);
    byId("try").hidden = !main;
    byId("question").textContent = questionOf(task);
    byId("answer").setAttribute("href", `${TASKS[task].section}#try-this`);
    try {
      byId("reading").textContent = main ? readingOf(task, main.comparison, wordsOf) : "";
      this.#figures.show(byId("figures").hidden ? [] : entries);
    } catch (error) {
      // Damaged figures in the storage must not keep the user from the draft.
      this.#figures.show([]);
      this.#trouble = `The stored figures can’t be shown: ${messageOf(error)}.`;
    }
    this.onEdit();
  }

  #showStatus() {
    const { task, editor } = this.#desk;
    const lacksFigures = !this.#running && this.#missing().length > 0;
    const isOutdated = this.#shown.of("figures", task).length > 0 && !this.#shown.isMeasured("figures", task, editor.code);
    const notes = [this.#trouble, isOutdated ? "These figures are from before your last edit." : lacksFigures ? "Some figures are missing." : ""];
    const text = this.#running ? `Measuring ${this.#running.name}…` : notes.join(" ").trim();
    if (byId("measuring").textContent !== text) byId("measuring").textContent = text;
    byId("figures").setAttribute("aria-busy", `${this.isRunning}`);
    byId("figures").toggleAttribute("data-outdated", isOutdated);
    byId("measure").hidden = !lacksFigures;
  }
}
