// Each task's draft in the browser's storage. Drafts are stored data: version 1 must keep opening.
//
//   gossiper-draft-rounds    {"version":1,"code":"…"}
//   gossiper-task            rounds

import { Store } from "./store.js";
import { parseTask } from "./submission.js";

/** @import { TaskName } from "../protocol.js" */

const VERSION = 1;
const TASK_KEY = "gossiper-task";

/** @param {TaskName} task */
export const keyOf = (task) => `gossiper-draft-${task}`;

export class Drafts {
  #store;

  /** @param {ConstructorParameters<typeof Store>[0]} storage */
  constructor(storage) {
    this.#store = new Store(storage, VERSION, ({ code }) => typeof code === "string");
  }

  /** Whether a reload would lose a draft. */
  get hasUnsaved() {
    return this.#store.unsaved.size > 0;
  }

  /** @param {TaskName} task @returns {string | undefined} */
  load(task) {
    return this.#store.load(keyOf(task))?.code;
  }

  /** Returns why the draft won't survive a reload, if it won't. @param {TaskName} task @param {string} code */
  save(task, code) {
    return this.#store.save(keyOf(task), { code });
  }

  get lastTask() {
    return parseTask(this.#store.read(TASK_KEY)) ?? "fanout";
  }

  set lastTask(task) {
    this.#store.write(TASK_KEY, task);
  }
}
