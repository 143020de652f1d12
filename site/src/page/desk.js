// The task and the program that the user is working on.
//
// The editor shows either the task's draft, or a guest: a solution, the starter, a file, or a shared program.
// A guest can be edited and run, but only a click on its button makes it the draft.

import { el } from "play:report.js";
import { messageOf } from "../text.js";
import { button, byId, inputById, notify, prose, saveFile } from "./dom.js";
import { Drafts, keyOf } from "./drafts.js";
import { Editor } from "./editor.js";
import { readCode, TASK_NAMES } from "./submission.js";
import { STARTER, TASKS } from "./tasks.js";

/** @import { TaskName } from "../protocol.js" */

/** @param {TaskName} task */
const numberOf = (task) => `${TASK_NAMES.indexOf(task) + 1}`;

export class Desk {
  #drafts = new Drafts(() => localStorage);
  #isSaving = true;
  #isGuestEdited = false;
  task = this.#drafts.lastTask;
  /** Is called when the editor shows another program, for which the earlier results don't hold. */
  onOpen = () => {};
  onEdit = () => {};
  editor = new Editor(byId("editor"), () => {
    this.#isGuestEdited = this.hasGuest;
    const why = this.#isSaving && this.#drafts.save(this.task, this.editor.code);
    if (why) notify(`Your draft isn’t saved, because ${why}. Press Download to keep it.`);
    this.onEdit();
  });

  constructor() {
    byId("tasks").append(...TASK_NAMES.map((name) => {
      const tab = button(TASKS[name].title, () => name === this.task || this.openDraft(name));
      tab.prepend(el("b", {}, numberOf(name)));
      tab.id = `task-${name}`;
      return tab;
    }));
    byId("solution").onclick = () => this.openGuest("This is our solution.", TASKS[this.task].solution);
    byId("starter").onclick = () => this.openGuest("This is the starter.", STARTER);
    byId("download").onclick = () => saveFile("main.py", this.editor.code);
    byId("adopt").onclick = () => this.#adopt(this.editor.code);
    byId("leave").onclick = () => {
      this.openDraft(this.task);
      this.editor.focus();
    };
    this.#acceptFiles();
    addEventListener("storage", ({ key }) => key === keyOf(this.task) && this.#followOtherTab());
    // A page that Back restores from the browser's cache may have missed those events.
    addEventListener("pageshow", () => this.#followOtherTab());
    addEventListener("beforeunload", (event) => (this.#isGuestEdited || this.#drafts.hasUnsaved) && event.preventDefault());
    this.openDraft(this.task);
  }

  /** Whether the editor shows another program than the task's draft. */
  get hasGuest() {
    return !byId("guest").hidden;
  }

  /** @param {TaskName} task */
  draftOf(task) {
    return this.#drafts.load(task) ?? STARTER;
  }

  /** Shows on each task's tab whether its draft has passed. @param {(task: TaskName) => boolean} hasPassed */
  showPasses(hasPassed) {
    for (const task of TASK_NAMES) {
      const [tab, isPassed] = [byId(`task-${task}`), hasPassed(task)];
      if (tab.hasAttribute("data-passed") === isPassed) continue;
      tab.toggleAttribute("data-passed", isPassed);
      tab.querySelector("b")?.replaceChildren(isPassed ? el("span", { role: "img", "aria-label": "Passed:" }, "✓") : numberOf(task));
    }
  }

  /** @param {TaskName} task */
  openDraft(task) {
    if (this.#open(task, this.draftOf(task), "")) this.#drafts.lastTask = task;
  }

  /** Returns whether the user has agreed. @param {string} introduction @param {string} code */
  openGuest(introduction, code, task = this.task) {
    return this.#open(task, code, introduction);
  }

  /** @param {TaskName} task @param {string} code @param {string} introduction */
  #open(task, code, introduction) {
    if (this.#isGuestEdited && !confirm("This program isn’t your draft, so your changes to it will be lost. Go on?")) return false;
    this.#isGuestEdited = false;
    this.task = task;
    byId("guest").hidden = this.#isSaving = !introduction;
    byId("guest-name").textContent = introduction;
    for (const name of TASK_NAMES) byId(`task-${name}`).setAttribute("aria-pressed", `${name === task}`);
    byId("idea").textContent = TASKS[task].idea;
    byId("steps").replaceChildren(...TASKS[task].steps.map((step) => el("li", {}, prose(step))));
    byId("section").setAttribute("href", TASKS[task].section);
    byId("experiment-text").textContent = TASKS[task].experiment;
    this.editor.open(code, introduction ? undefined : task);
    this.onOpen();
    return true;
  }

  /** @param {string} code */
  #adopt(code) {
    this.#isGuestEdited = false;
    this.openDraft(this.task);
    this.editor.replace(code);
    this.editor.focus();
  }

  /** Otherwise, the next key in this tab would overwrite the work of the other tab. */
  #followOtherTab() {
    const code = this.#drafts.load(this.task);
    if (!this.#isSaving || code === undefined || code === this.editor.code) return;
    this.#isSaving = false;
    this.editor.replace(code);
    this.#isSaving = true;
  }

  #acceptFiles() {
    const picker = inputById("file");
    byId("open").onclick = () => picker.click();
    picker.onchange = () => this.#openFiles([...(picker.files ?? [])]).then(() => (picker.value = ""));
    addEventListener("dragover", (event) => event.dataTransfer?.types.includes("Files") && event.preventDefault());
    addEventListener("drop", (event) => {
      if (!event.dataTransfer?.files.length) return;
      event.preventDefault();
      this.#openFiles([...event.dataTransfer.files]);
    });
  }

  /** @param {File[]} files */
  async #openFiles([file, ...others]) {
    if (!file) return;
    if (others.length > 0) return notify("The page runs a single file. The installed program also runs a program with several files.");
    try {
      const code = await readCode(file);
      if (this.#isSaving && this.#drafts.load(this.task) === undefined) this.#adopt(code);
      else this.openGuest(`This is your file ${file.name}.`, code);
    } catch (error) {
      notify(messageOf(error));
    }
  }
}
