// The editor. It keeps the undo history of each task, and marks the lines that a report names.

import { defaultKeymap, history, historyKeymap, indentWithTab, isolateHistory } from "@codemirror/commands";
import { pythonLanguage } from "@codemirror/lang-python";
import { bracketMatching, indentOnInput, indentUnit, syntaxHighlighting } from "@codemirror/language";
import { search, searchKeymap } from "@codemirror/search";
import { EditorState, StateEffect, StateField } from "@codemirror/state";
import { Decoration, EditorView, highlightActiveLineGutter, highlightSpecialChars, keymap, lineNumbers } from "@codemirror/view";
import { classHighlighter } from "@lezer/highlight";
import { notify } from "./dom.js";
import { fits, TOO_LONG } from "./submission.js";

/** @import { DecorationSet } from "@codemirror/view" */
/**
 * A line that ran is shaded. A line with a `fact` is red, and shows that text.
 * @typedef {{ number: number, fact?: string | null }} Mark
 */

/** A set of marked lines, which follow their text through edits. */
function layer() {
  /** @type {import("@codemirror/state").StateEffectType<DecorationSet>} */
  const set = StateEffect.define();
  const field = StateField.define({
    create: () => Decoration.none,
    update: (marks, { effects, changes }) => effects.find((it) => it.is(set))?.value ?? marks.map(changes),
    provide: (it) => EditorView.decorations.from(it),
  });
  return { set, field };
}

/** What a report says about the code, and the one line that the user has asked for. */
const [evidence, pointer] = [layer(), layer()];

/** The indentation of the program's first block. With any other, a new line would be a syntax error. @param {string} code */
const indentOf = (code) => /^(?:async|class|def|for|if|try|while|with)\b.*:[ \t]*\n(?:[ \t]*(?:#.*)?\n)*( +|\t+)[^\s#]/m.exec(code)?.[1] ?? "    ";

/** The other keys of the search make several selections, which this editor doesn't draw. */
const SEARCH_KEYS = ["Mod-f", "Mod-g", "F3", "Escape"];

const EXTENSIONS = [
  [pythonLanguage, indentUnit.compute(["doc"], ({ doc }) => indentOf(doc.toString())), indentOnInput(), bracketMatching(), syntaxHighlighting(classHighlighter)],
  [lineNumbers(), highlightActiveLineGutter(), highlightSpecialChars(), history(), search({ top: true }), evidence.field, pointer.field],
  // The page itself takes Ctrl+Enter, and a dropped file. Esc must always let the next Tab leave the editor.
  keymap.of([...searchKeymap.filter(({ key }) => SEARCH_KEYS.includes(key ?? "")), ...defaultKeymap.filter(({ key }) => key !== "Mod-Enter" && key !== "Escape"), ...historyKeymap, indentWithTab]),
  EditorView.domEventHandlers({ drop: (event) => Boolean(event.dataTransfer?.files.length) }),
  EditorView.contentAttributes.of({ "aria-label": "main.py", "aria-describedby": "keys", tabindex: "0" }),
  EditorState.transactionFilter.of((change) => {
    if (!change.docChanged || fits(change.newDoc.toString())) return change;
    notify(`That text is too long. ${TOO_LONG}`);
    return [];
  }),
];

export class Editor {
  #view;
  #listener;
  /** The text that was checked, and the edits since then. So a report's line is found after an edit, too. */
  #checked;
  /** The name of the document that is shown, if it has one. @type {string | undefined} */
  #name;
  /** The named documents as the user has left them. @type {Map<string, { state: EditorState, scroll: StateEffect<unknown> }>} */
  #left = new Map();

  /** @param {HTMLElement} parent @param {() => void} onEdit */
  constructor(parent, onEdit) {
    this.#listener = EditorView.updateListener.of(({ docChanged, changes }) => {
      if (!docChanged) return;
      this.#checked.edits = this.#checked.edits.composeDesc(changes);
      onEdit();
    });
    this.#view = new EditorView({ parent });
    this.#checked = this.#snapshot();
  }

  #snapshot() {
    return { doc: this.#view.state.doc, edits: this.#view.state.changes().desc };
  }

  get code() {
    return this.#view.state.doc.toString();
  }

  /**
   * Shows a document. One with a name gets back its place, and its undo history unless another tab of the browser has
   * changed it. Undo would take that tab's work away.
   * @param {string} doc @param {string} [name]
   */
  open(doc, name) {
    const view = this.#view;
    if (this.#name) this.#left.set(this.#name, { state: view.state, scroll: view.scrollSnapshot() });
    this.#name = name;
    const left = name ? this.#left.get(name) : undefined;
    view.setState(left?.state.doc.toString() === doc ? left.state : EditorState.create({ doc, extensions: [EXTENSIONS, this.#listener] }));
    view.scrollDOM.scrollTo(0, 0);
    if (left) view.dispatch({ effects: left.scroll });
    this.pin();
  }

  /** Replaces the text in one edit, which can be undone. @param {string} insert */
  replace(insert) {
    this.#view.dispatch({ changes: { from: 0, to: this.#view.state.doc.length, insert }, annotations: isolateHistory.of("full") });
  }

  focus() {
    this.#view.focus();
  }

  /** Removes all marks. From now on, the numbers of lines are those of the present text. */
  pin() {
    this.#checked = this.#snapshot();
    this.mark([]);
  }

  /** Replaces all marks, and brings the line with this number into view. @param {Mark[]} marks @param {number} [number] */
  mark(marks, number) {
    const ranges = marks.flatMap(({ number, fact }) => {
      const look = fact ? { class: "marked", attributes: { "data-fact": fact } } : { class: "ran" };
      return this.#startsOf(number).map((at) => Decoration.line(look).range(at));
    });
    this.#view.dispatch({ effects: [evidence.set.of(Decoration.set(ranges, true)), pointer.set.of(Decoration.none)] });
    this.#scrollTo(number);
  }

  /** Outlines a line, and brings it into view. @param {number | undefined} number */
  point(number) {
    const ranges = this.#startsOf(number).map((at) => Decoration.line({ class: "pointed" }).range(at));
    this.#view.dispatch({ effects: pointer.set.of(Decoration.set(ranges)) });
    this.#scrollTo(number);
  }

  /** Where a line of the checked text begins now. The list is empty if there was no such line. @param {number | undefined} number */
  #startsOf(number) {
    const { doc, edits } = this.#checked;
    return number && number <= doc.lines ? [this.#view.state.doc.lineAt(edits.mapPos(doc.line(number).from, 1)).from] : [];
  }

  /** Scrolls the editor, but not the page. @param {number | undefined} number */
  #scrollTo(number) {
    const view = this.#view;
    // A result may arrive while the user types elsewhere.
    if (view.hasFocus && !this.#checked.edits.empty) return;
    for (const at of this.#startsOf(number)) view.scrollDOM.scrollTo(0, view.lineBlockAt(at).top - view.scrollDOM.clientHeight / 2);
  }
}
