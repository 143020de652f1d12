// Draws the cluster at the shown moment, and finds what is under the pointer.

import { distance, layout } from "./layout.js";
import { isHeld, progress } from "./model.js";
import { ROLES, arrowhead, circle, cross, fill, marker, prepare, route, short, stroke, toneOf, trail, write } from "./paint.js";
import { focusedValue, state } from "./state.js";
import { tally } from "./view.js";

/** The ring around a node has a segment for each of this many values. */
const RING_VALUES = 6;
/** How long a ripple and a client's message are visible, in ms. */
const EFFECT_TIME = { gain: 700, client: 1700 };

const canvas = document.getElementById("canvas");
const isCalm = matchMedia("(prefers-reduced-motion: reduce)");
/** The current layout, and where the last frame has drawn messages and links. */
export const scene = { key: "", places: [], radius: 0, messages: [], links: [] };
let effects = [];

/** Whether the nodes have accepted a topology. Otherwise, its links would mislead. */
const hasLinks = (trace) => trace.links.size > 0 && trace.nodes.some((node) => node.usesTopology(trace.now));

const placeOf = (node) => scene.places[node.index];

/** The way of a message. It bends so that it stays on the stage and misses other nodes, if it can. */
function wayOf({ sender, receiver, role, request }) {
  const key = `${sender.index} ${receiver.index} ${role} ${request?.role}`;
  if (scene.ways.has(key)) return scene.ways.get(key);
  const [from, to] = [placeOf(sender), placeOf(receiver)];
  const { places, radius, width, height } = scene;
  const others = places.filter((place) => place !== from && place !== to);
  const isOutside = ({ x, y }) => x < 14 || y < 14 || x > width - 14 || y > height - 14;
  const cost = (point) => (isOutside(point) ? 5 : others.some((place) => distance(place, point) < radius * 1.7) ? 1 : 0);
  const bend = ROLES[role === "ack" ? (request?.role ?? role) : role].bend * distance(from, to);
  // An acknowledgement keeps beside a link, so that it doesn't hide the messages on it.
  const asides = bend > 0 ? [1, -1, 0.6, -0.6, 1.5, -1.5, 0.25].map((it) => it * bend) : [role === "ack" ? radius * 0.55 : 0];
  const ways = asides.map((aside) => route(from, to, radius, aside));
  const costs = ways.map((way) => Array.from({ length: 24 }, (_, step) => cost(way(step / 23))).reduce((a, b) => a + b));
  scene.ways.set(key, ways[costs.indexOf(Math.min(...costs))]);
  return scene.ways.get(key);
}

/** Draws a frame. `passed` are the notable moments since the last frame. */
export function drawStage(wall, flights, passed) {
  const { trace, t } = state;
  const { clientWidth: width, clientHeight: height } = canvas;
  const key = `${width} ${height} ${hasLinks(trace)}`;
  if (key !== scene.key || trace !== scene.trace) {
    Object.assign(scene, { key, trace, width, height, ways: new Map() }, layout(trace, hasLinks(trace), width, height));
    effects = [];
  }
  const pen = prepare(canvas, width, height);
  const focus = focusedValue();
  // While the value of a failure is shown, the other values stay in the background.
  const guilty = focus === trace.guilty ? focus : undefined;
  const values = guilty ? [guilty] : trace.valuesAt(t);
  drawLinks(pen, trace, t);
  // Arrows show how each node has got the value. Their heads stay above the nodes' labels.
  const deliveries = trace.nodes.map((node) => node.has(focus, t)?.via).filter((via) => via?.sender && via.role !== "client");
  pen.globalAlpha = 0.75;
  for (const via of deliveries) trail(pen, wayOf(via), 0, 0.97, via.role, 0.75);
  pen.globalAlpha = 1;
  const selected = trace.byId.get(state.selection?.id);
  if (selected && selected.role !== "client") {
    pen.globalAlpha = 0.15;
    trail(pen, wayOf(selected), 0, 1, "tree", 3.5);
    pen.globalAlpha = 1;
  }
  for (const node of trace.nodes) drawNode(pen, node, values, focus);
  for (const via of deliveries) arrowhead(pen, wayOf(via), Math.max(4.5, scene.radius * 0.22), ROLES[via.role].tone);
  drawMessages(pen, flights, selected, guilty);
  effects = [...effects, ...passed.map((moment) => ({ ...moment, wall }))].slice(-60);
  effects = effects.filter((effect) => wall - effect.wall < EFFECT_TIME[effect.kind]);
  drawEffects(pen, wall, selected);
}

function drawLinks(pen, trace, t) {
  const cuts = trace.network(t).cuts.map((names) => names.map((name) => trace.byName.get(name)));
  const links = hasLinks(trace) ? [...trace.links.values()] : [];
  const isCut = ({ a, b }) => cuts.some((cut) => cut.includes(a) && cut.includes(b));
  scene.links = [
    ...links.filter((link) => !isCut(link)),
    ...cuts.filter(([a, b]) => a && b).map(([a, b]) => ({ a, b })),
  ];
  for (const link of scene.links) {
    const [from, to] = [placeOf(link.a), placeOf(link.b)];
    pen.beginPath();
    pen.moveTo(from.x, from.y);
    pen.lineTo(to.x, to.y);
    const blocked = [trace.isBlocked(link.a, link.b, t), trace.isBlocked(link.b, link.a, t)];
    if (blocked[0] !== blocked[1]) stroke(pen, "bad", 1.5, [9, 5]);
    else if (blocked[0]) {
      stroke(pen, "bad", 1.5, [3, 7]);
      const middle = { x: (from.x + to.x) / 2, y: (from.y + to.y) / 2 };
      const size = Math.max(7, scene.radius * 0.36);
      circle(pen, middle, size);
      fill(pen, "panel");
      stroke(pen, "bad", 2);
      pen.beginPath();
      pen.moveTo(middle.x - size * 0.7, middle.y + size * 0.7);
      pen.lineTo(middle.x + size * 0.7, middle.y - size * 0.7);
      stroke(pen, "bad", 2);
    } else {
      // A link is only an offer until a message has used it.
      const width = links.length > 60 ? 1 : link.used <= t ? Math.max(3, scene.radius * 0.22) : 2;
      stroke(pen, link === scene.hovered ? "accent" : "line", link === scene.hovered ? 4 : width);
    }
  }
}

function drawNode(pen, node, values, focus) {
  const { trace, t } = state;
  const [at, life] = [placeOf(node), node.life(t)];
  const ring = values.length > 1 ? values.slice(-RING_VALUES) : [];
  const radius = scene.radius * (ring.length > 0 && life.up ? 0.76 : 1);
  const has = node.has(focus, t);
  if (state.selection?.name === node.name || state.cutFrom === node.name) {
    circle(pen, at, scene.radius + 5);
    stroke(pen, state.cutFrom === node.name ? "bad" : "accent", 2);
  }
  circle(pen, at, scene.radius);
  fill(pen, "panel");
  circle(pen, at, radius);
  const silence = life.up && trace.silence(node, t);
  const mayHave = node.mayHave(focus, t);
  pen.globalAlpha = mayHave ? 0.2 : silence && has ? 0.35 : 1;
  fill(pen, has || mayHave ? toneOf(trace, focus) : life.up && !silence ? "panel" : "grid");
  pen.globalAlpha = 1;
  if (silence) stroke(pen, "bad", 2, [5, 6]);
  else if (mayHave) stroke(pen, toneOf(trace, focus), 2, [1, 4]);
  else if (!has) stroke(pen, life.up ? "text-2" : "type-7", life.up ? 2 : 1.5, life.up ? [] : [3, 5]);
  if (!life.up) {
    pen.globalAlpha = 0.45;
    cross(pen, at, radius * 0.68, "type-7", radius * 0.08);
    pen.globalAlpha = 1;
  }
  const size = Math.max(radius < 13 ? 9 : 11, radius * 0.62);
  write(pen, radius < 13 ? node.name.slice(1) : node.name, at, size, has && !silence ? "panel" : life.up ? "text" : "text-2", 700);
  pen.lineCap = "butt";
  for (const [index, value] of life.up ? ring.entries() : []) {
    const angle = (place) => (2 * Math.PI * place) / ring.length - Math.PI / 2;
    pen.beginPath();
    pen.arc(at.x, at.y, scene.radius * 0.94, angle(index) + 0.07, angle(index + 1) - 0.07);
    const isOpen = node.mayHave(value, t);
    stroke(pen, isOpen || node.has(value, t) ? toneOf(trace, value) : "line", scene.radius * 0.17, isOpen ? [2, 3] : []);
  }
  pen.lineCap = "round";
  if (node.crash(t) || life.status) {
    const badge = { x: at.x + scene.radius * 0.8, y: at.y - scene.radius * 0.8 };
    const big = Math.max(7, scene.radius * 0.36);
    circle(pen, badge, big);
    stroke(pen, "panel", 4);
    fill(pen, "bad");
    write(pen, "!", badge, big * 1.4, "panel", 800);
  }
  if (trace.nodes.length > 12 || (life.up && !silence && !mayHave && values.length < 2)) return;
  const own = values.filter((value) => node.has(value, t) || node.mayHave(value, t));
  const label = (value) => `${trace.label(value)}${node.mayHave(value, t) ? "?" : ""}`;
  const list = own.length > 4 ? `${tally(own.map((value) => [node, value]))} values` : own.map(label).join(" ");
  const text = life.up ? silence || list : (life.status ?? "down");
  if (text) pill(pen, text, { x: at.x, y: at.y + scene.radius + 15 }, life.up && !silence ? "text" : "bad", "panel");
}

function pill(pen, text, at, tone, ground) {
  pen.font = '600 12px system-ui, "DejaVu Sans", sans-serif';
  const width = pen.measureText(text).width + 14;
  const x = Math.max(width / 2 + 2, Math.min(at.x, scene.width - width / 2 - 2));
  pen.beginPath();
  pen.roundRect(x - width / 2, at.y - 10, width, 20, 10);
  fill(pen, ground);
  write(pen, text, { x, y: at.y }, 12, tone);
}

function drawMessages(pen, flights, selected, guilty) {
  const { trace, t } = state;
  const size = Math.max(7, Math.min(13.5, scene.radius * 0.52));
  const marked = trace.head.mark?.messages ?? [];
  // Messages with new values are drawn on top of duplicates and acknowledgements.
  const weight = (message) => (message === selected ? 2 : (guilty ? message.values.includes(guilty) : message.values.length > 0) && !message.duplicate ? 1 : 0);
  const isBusy = flights.length > 16 || Boolean(guilty);
  scene.messages = flights.toSorted((a, b) => weight(a) - weight(b) || b.id - a.id).map((message) => {
    const [way, part] = [wayOf(message), progress(message, t)];
    const { role, values, duplicate } = message;
    const at = way(part);
    const fading = t >= message.fails ? 1 - ((t - message.fails) / (message.gone - message.fails)) ** 3 : 1;
    const isFaint = weight(message) === 0 && (isBusy || values.length === 0) && !isHeld(message, t);
    pen.globalAlpha = fading * (weight(message) > 0 ? 0.9 : isBusy ? 0.2 : 0.45);
    if (flights.length < 200) trail(pen, way, weight(message) > 0 ? 0 : Math.max(0, part - 0.3), part, role);
    pen.globalAlpha = fading * (isFaint ? 0.6 : 1);
    const tones = values.slice(-4).map((value) => toneOf(trace, value));
    const name = trace.label(values[0] ?? "");
    const label = values.length > 1 ? `×${values.length}` : name.length <= 3 ? name : "";
    marker(pen, way, part, size, { role, tones, duplicate, label });
    if (t >= message.fails) {
      const reach = size * (values.length > 0 ? 0.9 : 0.5);
      cross(pen, at, reach, "panel", 6);
      cross(pen, at, reach, "bad", 3);
    }
    pen.globalAlpha = 1;
    if (message === selected || marked.includes(message.id)) {
      circle(pen, at, size * 1.9);
      stroke(pen, marked.includes(message.id) ? "bad" : "accent", 2.5);
    }
    return { message, ...at };
  });
}

function drawEffects(pen, wall, selected) {
  const bubbles = new Map();
  for (const { kind, node, value, message, wall: start } of effects) {
    const age = (wall - start) / EFFECT_TIME[kind];
    if (kind === "gain" && !isCalm.matches) {
      pen.globalAlpha = 0.6 * (1 - age);
      circle(pen, placeOf(node), scene.radius * (1 + 0.7 * Math.sqrt(age)));
      stroke(pen, toneOf(state.trace, value), 3);
    } else if (kind === "client" && message.kind !== "broadcast_ok") bubbles.set(message.sender ?? message.receiver, message);
  }
  pen.globalAlpha = 1;
  if (selected?.role === "client") bubbles.set(selected.sender ?? selected.receiver, selected);
  for (const [node, message] of bubbles) {
    if (!node) continue;
    const { x, y } = placeOf(node);
    const text = short([message.kind, ...message.values.map((value) => state.trace.label(value))].join(" "), 32);
    const isMarked = state.trace.head.mark?.messages.includes(message.id);
    pill(pen, text, { x, y: Math.max(11, y - scene.radius - 17) }, "panel", isMarked ? "bad" : "text");
  }
}

/** The message or the link at a point of the stage. */
export function find(point) {
  const nearest = (items, away, most) => items.filter((it) => away(it) < most).sort((a, b) => away(a) - away(b))[0];
  const message = nearest(scene.messages, (at) => distance(at, point), 22)?.message;
  const fromLink = ({ a, b }) => {
    const [from, to] = [placeOf(a), placeOf(b)];
    const along = ((point.x - from.x) * (to.x - from.x) + (point.y - from.y) * (to.y - from.y)) / distance(from, to) ** 2;
    const part = Math.max(0, Math.min(1, along));
    return distance(point, { x: from.x + part * (to.x - from.x), y: from.y + part * (to.y - from.y) });
  };
  return message ? { message } : { link: nearest(scene.links, fromLink, 10) };
}
