// The passes and the figures in the browser's storage. They are stored data: version 1 must keep opening.
//
//   gossiper-passed-rounds     {"version":1,"program":"1843:9f3c0a1e"}
//   gossiper-figures-rounds    {"version":1,"attempts":[{"program":"1843:9f3c0a1e","comparison":{…}}, …]}
//   gossiper-example-rounds    the same, for our solution
//   gossiper-examples          {"version":1,"isShown":true}
//
// A record names its program by a fingerprint, so the only stored copy of the user's code is the draft.

import { comparing } from "../commands.js";
import { Store } from "./store.js";

/** @import { Comparison, TaskName } from "../protocol.js" */
/** @typedef {{ program: string, comparison: Comparison }} Attempt */
/** @typedef {"figures" | "example"} Shelf The user's own attempts, or the figures of our solution. */

const VERSION = 1;
/** The latest attempt, and the one before it. */
const ATTEMPTS_KEPT = 2;
const EXAMPLES_KEY = "gossiper-examples";

/** The length and the FNV-1a hash. A page without HTTPS has no `crypto.subtle`. @param {string} code */
export function fingerprint(code) {
  let hash = 0x811c9dc5;
  for (let at = 0; at < code.length; at++) hash = Math.imul(hash ^ code.charCodeAt(at), 0x01000193);
  return `${code.length}:${(hash >>> 0).toString(16)}`;
}

export class Attempts {
  #store;

  /** @param {ConstructorParameters<typeof Store>[0]} storage */
  constructor(storage) {
    this.#store = new Store(storage, VERSION, ({ attempts = [] }) => Array.isArray(attempts));
  }

  /** @param {TaskName} task @param {string} code */
  hasPassed(task, code) {
    return this.#store.load(`gossiper-passed-${task}`)?.program === fingerprint(code);
  }

  /** A failure, as with another seed, takes back the same program's pass. @param {TaskName} task @param {string} code @param {boolean} isPass */
  noteVerdict(task, code, isPass) {
    if (isPass !== this.hasPassed(task, code)) this.#store.save(`gossiper-passed-${task}`, { program: isPass ? fingerprint(code) : null });
  }

  /**
   * The newest first. Figures that another release has measured in other settings can't be compared, and are left out.
   * @param {Shelf} shelf @param {TaskName} task @returns {Attempt[]}
   */
  of(shelf, task) {
    const command = ["gossiper", ...comparing(task)].join(" ");
    return (this.#store.load(`gossiper-${shelf}-${task}`)?.attempts ?? []).filter((/** @type {Attempt} */ it) => it?.comparison?.command === command);
  }

  /** Whether the newest figures are those of this program. @param {Shelf} shelf @param {TaskName} task @param {string} code */
  isMeasured(shelf, task, code) {
    return this.of(shelf, task)[0]?.program === fingerprint(code);
  }

  /**
   * Whether a measurement would add anything. The figures of 0.8.0 are shown, but they don't count empty replies apart.
   * @param {Shelf} shelf @param {TaskName} task @param {string} code
   */
  lacksFigures(shelf, task, code) {
    return !this.isMeasured(shelf, task, code) || this.of(shelf, task)[0].comparison.cases?.[0]?.rows?.[0]?.still_sending === undefined;
  }

  /** @param {Shelf} shelf @param {TaskName} task @param {string} code @param {Comparison} comparison */
  add(shelf, task, code, comparison) {
    this.#add(shelf, task, { program: fingerprint(code), comparison });
  }

  /**
   * An edit that changes no figure, such as a new comment, doesn't displace the previous attempt.
   * @param {Shelf} shelf @param {TaskName} task @param {Attempt} attempt
   */
  #add(shelf, task, attempt) {
    const differs = (/** @type {Attempt} */ it) => it.program !== attempt.program && JSON.stringify(it.comparison) !== JSON.stringify(attempt.comparison);
    const attempts = [attempt, ...this.of(shelf, task).filter(differs)];
    this.#store.save(`gossiper-${shelf}-${task}`, { attempts: attempts.slice(0, ATTEMPTS_KEPT) });
  }

  /** Takes over the pass and the figures of a program that has become the draft. @param {Attempts} other @param {TaskName} task @param {string} code */
  adopt(other, task, code) {
    if (other.hasPassed(task, code)) this.noteVerdict(task, code, true);
    for (const attempt of other.of("figures", task).toReversed()) this.#add("figures", task, attempt);
  }

  get showsExamples() {
    return this.#store.load(EXAMPLES_KEY)?.isShown === true;
  }

  set showsExamples(isShown) {
    this.#store.save(EXAMPLES_KEY, { isShown });
  }
}
