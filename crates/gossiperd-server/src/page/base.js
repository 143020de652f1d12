// Elements, tables, and formatted numbers for all parts of the page.

const $ = (id) => document.getElementById(id);

function fill(made, props, children) {
  for (const [key, value] of Object.entries(props)) {
    if (key.startsWith("on")) made.addEventListener(key.slice(2), value);
    else if (value !== undefined && value !== false) made.setAttribute(key, value);
  }
  made.append(...children.flat(Infinity).filter(Boolean));
  return made;
}

/** Creates an element. Children are elements or texts, which are never parsed as HTML. */
const el = (tag, props, ...children) => fill(document.createElement(tag), props, children);
const svg = (tag, props, ...children) => fill(document.createElementNS("http://www.w3.org/2000/svg", tag), props, children);

/** Sets a text only if it differs, so that screen readers don't repeat it. */
function say(element, text) {
  if (element.textContent !== text) element.textContent = text;
}

/** Replaces the children that differ, and keeps the focus. Children are matched by `data-key`, or by their order. */
function update(parent, children) {
  const keyOf = (child, at) => child.dataset.key ?? at;
  const old = new Map([...parent.children].map((child, at) => [keyOf(child, at), child]));
  let focused;
  const next = children.map((child, at) => {
    const before = old.get(keyOf(child, at));
    if (before?.isEqualNode(child)) return before;
    if (before?.contains(document.activeElement)) {
      const buttons = [...child.querySelectorAll("button")];
      focused = buttons.find((it) => it.textContent === document.activeElement.textContent) ?? buttons[0];
    }
    return child;
  });
  const kept = new Set(next);
  for (const child of [...parent.children]) if (!kept.has(child)) child.remove();
  next.forEach((child, at) => parent.children[at] === child || parent.insertBefore(child, parent.children[at] ?? null));
  focused?.focus({ preventScroll: true });
}

const grouped = new Intl.NumberFormat("en", { maximumFractionDigits: 0 });
const byName = new Intl.Collator("en", { numeric: true }).compare;
const timeOfDay = new Intl.DateTimeFormat(undefined, { timeStyle: "medium" });
const dateAndTime = new Intl.DateTimeFormat(undefined, { dateStyle: "medium", timeStyle: "medium" });

const num = (value) => (value === undefined ? "–" : grouped.format(value));
const count = (n, one) => `${num(n)} ${one}${n === 1 ? "" : "s"}`;
const clock = (ms) => (new Date(ms).toDateString() === new Date().toDateString() ? timeOfDay : dateAndTime).format(ms);
const shortened = (text, max) => (text.length > max ? `${text.slice(0, max - 1)}…` : text);

function duration(us) {
  const [size, unit] = [[3600e6, "h"], [60e6, "min"], [1e6, "s"]].find(([size]) => us >= size) ?? [1e3, "ms"];
  return `${(us / size).toFixed(us === 0 || us / size >= 100 ? 0 : 1)} ${unit}`;
}

/** "a", "a and b", "a, b, and c", or "4 nodes". */
const named = (members) => (members.length > 3 ? count(members.length, "node") : new Intl.ListFormat("en").format(members.map((it) => it.name)));
/** "a is", "a and b are". */
const subject = (members, one, many) => `${named(members)} ${members.length === 1 ? one : many}`;

/** How many rows a table or a list shows at first, and how many more on request. */
const ROWS = 50;

/** Builds a table of members with a filter, grouped by zone. Returns the function that fills it. */
function memberTable(panel, title, headings, cells) {
  let [members, limit] = [[], ROWS];
  const filter = el("input", { type: "search", placeholder: "Find a node", "aria-label": `${title}: find a node`, oninput: show });
  const more = el("button", { class: "rest", onclick: () => { limit += ROWS; show(); } });
  const body = el("tbody", {});
  const head = el("thead", {}, el("tr", {}, headings.map((text) => el("th", { scope: "col" }, text))));
  panel.append(
    el("header", {}, el("h3", {}, title), filter),
    el("div", { class: "scroll", tabindex: 0, role: "region", "aria-label": title }, el("table", {}, head, body), more),
  );
  function show() {
    const found = members.filter((it) => `${it.name} ${it.zone ?? ""}`.toLowerCase().includes(filter.value.toLowerCase()));
    const row = (it) => el("tr", { "data-key": it.name }, el("th", { scope: "row" }, it.name), cells(it).map((cell) => el("td", {}, cell)));
    const heading = (zone) => el("tr", { "data-key": `zone ${zone}`, class: "group" }, el("th", { colspan: headings.length }, zoneTitle(zone)));
    const groups = [...Map.groupBy(found.slice(0, limit), (it) => it.zone ?? "")];
    update(body, groups.flatMap(([zone, inside]) => [...(hasZones(members) ? [heading(zone)] : []), ...inside.map(row)]));
    filter.hidden = members.length <= 10 && !filter.value;
    more.hidden = found.length <= limit;
    say(more, `Show more of ${num(found.length)}`);
  }
  return (all) => {
    members = all;
    show();
  };
}
