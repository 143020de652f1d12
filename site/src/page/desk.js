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
  #isGuestEdited = false;
  /** Why the storage hasn't taken a task's draft. @type {Partial<Record<TaskName, string>>} */
  #whyUnsaved = {};
  /** The name of the user's file, if that is the guest. @type {string | undefined} */
  fileName;
  task = this.#drafts.lastTask;
  /** Is called when the editor shows another program, for which the earlier results don't hold. */
  onOpen = () => {};
  /** Is called when the guest has become the draft. */
  onAdopt = () => {};
  onEdit = () => {};
  editor = new Editor(byId("editor"), () => {
    this.#isGuestEdited = this.hasGuest;
    if (!this.hasGuest) this.#whyUnsaved[this.task] = this.#drafts.save(this.task, this.editor.code);
    this.#showUnsaved();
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
    byId("adopt").onclick = () => {
      this.#replaceDraft(this.editor.code);
      this.onAdopt();
    };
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

  /** Whether the user has written a draft, or has gone on to a later task. */
  get hasBegun() {
    return this.task !== TASK_NAMES[0] || TASK_NAMES.some((task) => this.#drafts.load(task) !== undefined);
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
    if (!this.#mayLeave()) return;
    this.#showDraft(task);
    this.onOpen();
  }

  /** Returns whether the user has agreed. @param {string} introduction @param {string} code @param {string} [fileName] */
  openGuest(introduction, code, task = this.task, fileName) {
    if (!this.#mayLeave()) return false;
    this.#show(task, code, introduction, fileName);
    this.onOpen();
    return true;
  }

  #mayLeave() {
    return !this.#isGuestEdited || confirm("This program isn’t your draft, so your changes to it will be lost. Go on?");
  }

  /** @param {TaskName} task */
  #showDraft(task) {
    this.#show(task, this.draftOf(task), "");
    this.#drafts.lastTask = task;
  }

  /** @param {TaskName} task @param {string} code @param {string} introduction @param {string} [fileName] */
  #show(task, code, introduction, fileName) {
    this.#isGuestEdited = false;
    this.task = task;
    this.fileName = fileName;
    byId("guest").hidden = !introduction;
    byId("guest-name").textContent = introduction;
    for (const name of TASK_NAMES) byId(`task-${name}`).setAttribute("aria-pressed", `${name === task}`);
    byId("idea").textContent = TASKS[task].idea;
    byId("steps").replaceChildren(...TASKS[task].steps.map((step) => el("li", {}, prose(step))));
    byId("section").setAttribute("href", TASKS[task].section);
    byId("experiment-text").textContent = TASKS[task].experiment;
    this.editor.open(code, introduction ? undefined : task);
    this.#showUnsaved();
  }

  /** The warning stands below the button that it names, where it covers nothing. */
  #showUnsaved() {
    const why = !this.hasGuest && this.#whyUnsaved[this.task];
    const text = why ? `Your draft isn’t saved, because ${why}. Press Download to keep it.` : "";
    if (byId("unsaved").textContent !== text) byId("unsaved").textContent = text;
  }

  /** @param {string} code */
  #replaceDraft(code) {
    this.#showDraft(this.task);
    this.editor.replace(code);
    this.editor.pin();
    this.editor.focus();
  }

  /** Otherwise, the next key in this tab would overwrite the work of the other tab. */
  #followOtherTab() {
    const code = this.#drafts.load(this.task);
    if (this.hasGuest || code === undefined || code === this.editor.code) return;
    this.editor.open(code, this.task);
    this.onEdit();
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
      if (this.hasGuest || this.#drafts.load(this.task) !== undefined) {
        this.openGuest(`This is your file ${file.name}.`, code, this.task, file.name);
      } else {
        this.#replaceDraft(code);
        this.onOpen();
      }
    } catch (error) {
      notify(messageOf(error));
    }
  }
}
