// Each task's draft in the browser's storage. Drafts are stored data: version 1 must keep opening.
//
//   gossiper-draft-rounds    {"version":1,"code":"…"}
//   gossiper-task            rounds

import { parseTask } from "./submission.js";

/** @import { TaskName } from "../protocol.js" */

const VERSION = 1;
const TASK_KEY = "gossiper-task";

/** @param {TaskName} task */
export const keyOf = (task) => `gossiper-draft-${task}`;

/** @param {string | null} text @returns {string | undefined} */
function parse(text) {
  try {
    const { version, code } = JSON.parse(text ?? "");
    return version === VERSION && typeof code === "string" ? code : undefined;
  } catch {
    return undefined;
  }
}

export class Drafts {
  #storage;
  /** The drafts that the storage hasn't taken. They last as long as the page. @type {Map<TaskName, string>} */
  unsaved = new Map();

  /** @param {() => Pick<Storage, "getItem" | "setItem">} storage Even naming `localStorage` may throw. */
  constructor(storage) {
    this.#storage = storage;
  }

  /** @param {string} key */
  #read(key) {
    try {
      return this.#storage().getItem(key);
    } catch {
      return null;
    }
  }

  /** @param {string} key @param {string} text */
  #write(key, text) {
    try {
      this.#storage().setItem(key, text);
      return true;
    } catch {
      return false;
    }
  }

  /** @param {TaskName} task */
  load(task) {
    return this.unsaved.get(task) ?? parse(this.#read(keyOf(task)));
  }

  /** Returns why the draft won't survive a reload, if it won't. @param {TaskName} task @param {string} code */
  save(task, code) {
    this.unsaved.set(task, code);
    const stored = this.#read(keyOf(task));
    if (stored !== null && parse(stored) === undefined) return "another version of this page keeps its draft there";
    if (!this.#write(keyOf(task), JSON.stringify({ version: VERSION, code }))) return "the browser’s storage is full or turned off";
    this.unsaved.delete(task);
    return undefined;
  }

  get lastTask() {
    return parseTask(this.#read(TASK_KEY)) ?? "fanout";
  }

  set lastTask(task) {
    this.#write(TASK_KEY, task);
  }
}
