// The details of a node or a message, and lists of messages.

import { countUntil, isHeld } from "./model.js";
import { ROLES } from "./paint.js";
import { el, moment, ms } from "./report.js";
import { change, reveal, select, send, state } from "./state.js";
import { followEnd, setText, sync, textItem, valueItems } from "./view.js";

const CAUSES = {
  cut: "lost: the link is cut",
  loss: "lost",
  down: "lost: the receiver is down",
  overflow: "lost: too many in flight",
  choice: "lost: dropped by a command",
};

/** A row names this many of a message's values, and counts the rest. */
const VALUES_SHOWN = 20;

function fate(message, t) {
  if (isHeld(message, t)) return "held";
  if (t < message.end) return "in flight";
  return message.cause ? CAUSES[message.cause] : message.duplicate ? "duplicate" : "delivered";
}

/** Indents JSON without parsing it, so that every number stays as the node has written it. */
function indented(json) {
  let [depth, lists] = [0, 0];
  const line = () => `\n${"  ".repeat(Math.max(depth, 0))}`;
  return json.replace(/"(?:[^"\\]|\\.)*"|\s+|[{}[\],:]/g, (token) => {
    if (token === "[" || token === "]") lists += token === "[" ? 1 : -1;
    if (token === ":" || (token === "," && lists > 0)) return `${token} `;
    if (lists > 0 || depth > 20 || token.length > 1) return token.trim();
    if (token === "{" || token === "}") depth += token === "{" ? 1 : -1;
    return { "{": `{${line()}`, "}": `${line()}}`, ",": `,${line()}` }[token] ?? token.trim();
  });
}

/** The type and the values of a message. A list of values gets a line of its own. */
function summary({ kind, values }) {
  const named = values.slice(0, VALUES_SHOWN).map((value) => state.trace.label(value));
  const rest = values.length > VALUES_SHOWN ? [`and ${values.length - VALUES_SHOWN} more`] : [];
  const text = [...named, ...rest].join(" ");
  return values.length > 1 ? [kind, text] : [`${kind} ${text}`, ""];
}

/** A test for messages: each word of the filter is a node, a type, a role, a value, or a fate such as "lost". */
export function matching(filter) {
  const words = filter.match(/\S+/g) ?? [];
  return (it) =>
    words.every((word) =>
      [it.from, it.to, it.kind, it.role].includes(word) || it.values.includes(word) || it.values.includes(`"${word}"`) ||
      it.values.some((value) => state.trace.label(value) === word) || fate(it, state.t).split(/:? /).includes(word));
}

/** Items for `sync`: the latest messages that pass a test, the newest first. Held messages come first. */
export function messageItems(isWanted) {
  const { trace, t, rows } = state;
  const found = new Set(trace.inFlight(t, 2000).filter((it) => isHeld(it, t) && isWanted(it)).reverse());
  for (let index = countUntil(trace.messages, t) - 1; index >= 0 && found.size <= rows; index--) {
    if (isWanted(trace.messages[index])) found.add(trace.messages[index]);
  }
  if (found.size === 0) return [textItem("none", "p", { class: "empty" }, "No such messages yet.")];
  const items = [...found].slice(0, rows).map((message) => ({
    key: `${trace.run} ${trace === state.live} ${message.id}`,
    make: () => {
      const [title, list] = summary(message);
      return el("button", { type: "button", class: "item", onclick: () => inspect(trace.byId.get(message.id)) },
        el("b", {}, `${message.from} → ${message.to}`),
        el("span", { class: "summary" }, title),
        el("span", { class: "aside" }),
        el("span", { class: "line summary" }, list),
        el("span", { class: "line bad" }));
    },
    update: ({ children: [, , aside, , loss] }) => {
      const [text, isLost] = [fate(message, t), message.cause && t >= message.end];
      setText(aside, isLost || text === "delivered" ? message.role : `${message.role}, ${text}`);
      setText(loss, isLost ? text : "");
    },
  }));
  const onclick = () => change({ rows: state.rows * 2 });
  const more = { key: "more", make: () => el("button", { type: "button", class: "link more", onclick }, "Show more messages") };
  return found.size > rows ? [...items, more] : items;
}

/** A held message stands still anyway. For any other, the picture stops. */
export const inspect = (message) => (isHeld(message, state.trace.now) ? select({ id: message.id }) : reveal(message));

const buttons = (key, pairs) => ({
  key,
  make: () => el("div", { class: "row" }, pairs.map(([label, onclick]) => el("button", { type: "button", onclick }, label))),
});

function ofMessage(message) {
  const { id, from, to, role, body, reply, request, duplicate, source } = message;
  const { trace } = state;
  const facts = [`${from} → ${to}, ${ROLES[role].name}. Sent at ${moment(message.at / 1000)}`];
  if (isHeld(message, trace.now)) facts.push(", and held.");
  else if (message.cause) facts.push(`, and ${CAUSES[message.cause]}.`);
  else facts.push(message.end < Infinity && role !== "client" ? `, delivered ${ms(message.end - message.at)} later.` : ".");
  if (message.isCut) facts.push(" Its body is too long for the recording.");
  if (message.copy) facts.push(" The network has made this copy; the node sent the message once.");
  if (duplicate && role !== "client") facts.push(` A duplicate: ${to} had already received ${message.values.length > 1 ? "all its values" : "its value"}.`);
  if (message.wantsReply && !reply && !message.cause && !trace.hasGaps && message.end < trace.now) facts.push(" It has a msg_id, and no reply.");
  const actions = [];
  if (isHeld(message, trace.now) && trace === state.live) actions.push(["Deliver", () => send(`step ${id}`)], ["Drop", () => send(`drop ${id}`)]);
  if (reply) actions.push(["Show the reply", () => inspect(reply)]);
  if (request) actions.push(["Show the request", () => inspect(request)]);
  const json = `{"src":${JSON.stringify(from)},"dest":${JSON.stringify(to)},"body":${body}}`;
  return [
    textItem("facts", "p", {}, facts.join("")),
    ...(source ? [
      textItem("place", "p", {}, `Line ${source.number} of ${source.file} has sent it:`),
      textItem("source", "pre", { class: "source", tabindex: 0 }, source.text),
    ] : []),
    buttons(`${id} ${actions.map(([label]) => label)}`, actions),
    textItem("json", "pre", { tabindex: 0 }, indented(json)),
  ];
}

function ofNode(node) {
  const { trace, t } = state;
  const { name } = node;
  const [life, crash, silence] = [node.life(t), node.crash(t), trace.silence(node, t)];
  const isUp = node.life(Infinity).up;
  const end = countUntil(node.stderr, t);
  const lines = node.stderr.slice(Math.max(0, end - 200), end).map(({ line }) => line);
  const heading = (text) => textItem(text, "h3", {}, text);
  const near = node.usesTopology(t) && Object.hasOwn(trace.head.topology ?? {}, name) ? trace.head.topology[name] : [];
  const facts = life.up ? `${name} is running${silence ? ` (${silence})` : ""}.` : `${name} is down${life.status ? `: ${life.status}` : ""}.`;
  const actions = [[isUp ? "Kill" : "Start", () => send(`${isUp ? "kill" : "start"} ${name}`)]];
  const stderr = (pre) => followEnd(pre, () => setText(pre, lines.join("\n") || "(nothing)"));
  return [
    textItem("facts", "p", {}, near.length > 0 ? `${facts} Its neighbors are ${near.join(", ")}.` : facts),
    ...(crash ? [heading("Traceback"), textItem("crash", "pre", { class: "bad", tabindex: 0 }, crash.text)] : []),
    heading("Values"),
    { key: "values", make: () => el("div"), update: (it) => sync(it, valueItems(node, 60)) },
    heading("stderr"),
    { key: `stderr ${name}`, make: () => el("pre", { tabindex: 0 }), update: stderr },
    ...(trace === state.live ? [buttons(`${name} ${isUp}`, actions)] : []),
    heading("Messages"),
    { key: "messages", make: () => el("div", { class: "list" }), update: (it) => sync(it, messageItems((one) => one.from === name || one.to === name)) },
  ];
}

/** Items for `sync`: the details of the selection. */
export function inspectorItems() {
  const [node, message] = [state.trace.byName.get(state.selection?.name), state.trace.byId.get(state.selection?.id)];
  if (node) return ofNode(node);
  return message ? ofMessage(message) : [textItem("gone", "p", {}, "This message is no longer in the recording.")];
}
