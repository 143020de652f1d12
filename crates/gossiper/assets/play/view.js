// Keeps elements up to date without replacing them, so that focus, clicks, and selected text survive.

import { toneOf } from "./paint.js";
import { el } from "./report.js";
import { state } from "./state.js";

export const byId = (id) => document.getElementById(id);

export function setText(element, text) {
  if (element.textContent !== text) element.textContent = text;
}

/**
 * Makes the children of an element those of a list of {key, make, update}. `make` creates the
 * element of a new key, and `update` is called each time.
 */
export function sync(parent, items) {
  const keys = new Set(items.map((item) => item.key));
  for (const child of [...parent.children]) if (!keys.has(child.dataset.key)) child.remove();
  const known = new Map([...parent.children].map((child) => [child.dataset.key, child]));
  items.forEach(({ key, make, update }, index) => {
    const child = known.get(key) ?? make();
    child.dataset.key = key;
    update?.(child);
    if (parent.children[index] !== child) parent.insertBefore(child, parent.children[index] ?? null);
  });
}

/** For each element that shows its end, the position to which it was last scrolled. */
const ends = new WeakMap();

/** Updates an element, and scrolls to its end, unless the user has scrolled up. A change of its size doesn't count. */
export function followEnd(element, update) {
  const { scrollTop, clientHeight, scrollHeight } = element;
  const follows = scrollTop + clientHeight >= scrollHeight - 4 || scrollTop >= (ends.get(element) ?? 0);
  update();
  if (follows) element.scrollTop = element.scrollHeight;
  ends.set(element, follows ? element.scrollTop : Infinity);
}

/** An item for `sync` that is only a text. */
export const textItem = (key, tag, props, text) => ({ key, make: () => el(tag, props), update: (it) => setText(it, text) });

export function tinted(element, value) {
  element.style.setProperty("--value", `var(--${toneOf(state.trace, value)})`);
  return element;
}

/** In how many pairs of a node and a value the node has that value: "3", or "3–5" if the recording leaves some open. */
export function tally(pairs) {
  const certain = pairs.filter(([node, value]) => node.has(value, state.t)).length;
  const open = pairs.filter(([node, value]) => node.mayHave(value, state.t)).length;
  return open > 0 ? `${certain}–${certain + open}` : `${certain}`;
}

/** Items for `sync`: the newest values, each as the node has it, lacks it, or may have it. */
export function valueItems(node, most) {
  const values = state.trace.valuesAt(state.t);
  const { guilty } = state.trace;
  const shown = values.slice(0, -most).includes(guilty) ? [guilty, ...values.slice(1 - most)] : values.slice(-most);
  const chips = shown.map((value) => {
    if (node.mayHave(value, state.t)) {
      const props = { class: "value unknown", role: "img", "aria-label": `may have ${value}`, title: `The run doesn’t show whether ${node.name} has ${value}` };
      return { key: `unknown ${value}`, make: () => tinted(el("span", props, `${state.trace.label(value)}?`), value) };
    }
    const has = Boolean(node.has(value, state.t));
    const props = has ? { class: "value" } : { class: "value lacking", role: "img", "aria-label": `lacks ${value}` };
    return { key: `${has} ${value}`, make: () => tinted(el("span", { ...props, title: value }, state.trace.label(value)), value) };
  });
  if (values.length <= most) return chips;
  const own = tally(values.map((value) => [node, value]));
  return [textItem("count", "span", { class: "aside" }, `${own} of ${values.length}: … `), ...chips];
}

/** The line of a traceback that names the error. Python prints it last, and other runtimes first. */
export function errorOf({ text }) {
  const lines = text.split("\n").filter((line) => /^\S/.test(line));
  const named = lines.findLast((line) => /^[\w.$]*(Error|Exception)\b(:|$)/.test(line));
  return named ?? (text.includes("Traceback (most") ? lines.at(-1) : lines.slice(0, 2).join(" ")) ?? "";
}
