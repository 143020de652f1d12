// Draws members as a tree: from the top down while their names fit side by side, and otherwise in rings.

/** The room for a member with its label, in pixels. */
const [COLUMN, LEVEL] = [76, 80];
/** How long a hop takes in slow motion, and how long the whole way takes at least. */
const [HOP_MS, WAY_MS] = [600, 1500];
const STEP_MS = 50;
/** Above this many members, a replay has no moving dots. */
const SPARKS_MAX = 200;

/** Hangs all spots that are linked to this one below it, and returns them. Each gets its share of the leaves. */
function hang(spot, above = null, first = 0, hung = []) {
  Object.assign(spot, { depth: above ? above.depth + 1 : 0, height: 0, first, leaves: 0 });
  hung.push(spot);
  spot.below = spot.links.filter((other) => other !== above);
  for (const child of spot.below) {
    hang(child, spot, first + spot.leaves, hung);
    spot.leaves += child.leaves;
    spot.height = Math.max(spot.height, child.height + 1);
  }
  spot.leaves ||= 1;
  return hung;
}

// Each layout sets `x`, `y`, and `radius`, and returns where the drawing ends.

function inLevels(top, spots, width) {
  const column = Math.min(width / top.leaves, 2 * COLUMN);
  for (const it of spots) {
    const x = width / 2 + (it.first + (it.leaves - top.leaves) / 2) * column;
    Object.assign(it, { x, y: 24 + (it.depth - 1) * LEVEL, radius: 12, room: column * it.leaves });
    // Below a member with children, its label would cover their lines.
    it.isBeside = it.below.length > 0 && it.room >= 2 * COLUMN;
  }
  return top.height * LEVEL;
}

function inRings(top, width) {
  let center = top;
  for (let next; (next = center.below.find((it) => it.leaves > top.leaves / 2)); ) center = next;
  if (top.links.length === 1) top.links[0].links = top.links[0].links.filter((it) => it !== top);
  const spots = hang(center);
  const [height, hasLabels] = [Math.min(width, 420), spots.length <= width / 20];
  const byTone = Map.groupBy(spots, (it) => it.tone);
  const labeled = [];
  const outer = height / 2 - 34;
  const radius = hasLabels ? 8 : Math.max(2, Math.min(6, 50 / Math.sqrt(spots.length)));
  // Leaves that don't fit on one ring take turns on several.
  const lanes = Math.min(8, Math.ceil((center.leaves * radius * 2.6) / (2 * Math.PI * outer)));
  for (const it of spots) {
    const angle = (2 * Math.PI * (it.first + it.leaves / 2)) / center.leaves;
    const distance = outer * (it.depth / (it.depth + it.height)) ** 0.8 - (it.below.length ? 0 : (it.first % lanes) * radius * 2.4);
    const isNamed = hasLabels || it === center || byTone.get(it.tone).length <= 2;
    it.x = width / 2 + Math.sin(angle) * distance * Math.min(1.25, width / height);
    it.y = height / 2 - 14 - Math.cos(angle) * distance;
    const hasRoom = isNamed && labeled.every((other) => Math.hypot(other.x - it.x, other.y - it.y) > COLUMN / 2);
    if (hasRoom) labeled.push(it);
    Object.assign(it, { radius: isNamed ? 8 : radius, room: hasRoom ? COLUMN : 0 });
  }
  return height;
}

function inRows(spots, width, start) {
  const hasLabels = spots.length <= 12;
  const [column, level, radius] = hasLabels ? [COLUMN * 1.5, 72, 12] : [9, 9, 3];
  const perRow = Math.max(1, Math.floor((width - 16) / column));
  spots.forEach((it, at) => {
    const row = Math.floor(at / perRow);
    const x = width / 2 + ((at % perRow) - (Math.min(perRow, spots.length - row * perRow) - 1) / 2) * column;
    Object.assign(it, { x, y: start + radius + 4 + row * level, radius, room: hasLabels ? column : 0 });
  });
  return start + Math.ceil(spots.length / perRow) * level + 4;
}

const point = (x, y) => `${Math.round(x * 10) / 10} ${Math.round(y * 10) / 10}`;
const line = ({ x, y, parent }) => `M${point(parent.x, parent.y)}L${point(x, y)}`;
const disc = ({ x, y, radius }) => `M${point(x - radius, y)}a1 1 0 0 0 ${2 * radius} 0a1 1 0 0 0 ${-2 * radius} 0`;

function label({ name, note, x, y, radius, room, isBeside, parent }) {
  const beside = parent?.x > x ? { x: x - radius - 6, "text-anchor": "end" } : { x: x + radius + 6 };
  const place = isBeside ? { ...beside, y: y - 9 } : { x, y: y + radius + 15, "text-anchor": "middle" };
  const text = shortened(name, Math.floor(room / (isBeside ? 15 : 7.5)));
  return [svg("text", place, text), svg("text", { ...place, dy: 14, class: "note" }, note)];
}

class Tree {
  members = [];
  spots = [];
  groups = [];
  timers = [];

  constructor(box, description) {
    Object.assign(this, { box, description });
    addEventListener("resize", () => this.show(this.members));
  }

  /** Each member has a `name`, a `tone`, and a `note`. It hangs below `from`, or is a root, or stands apart. */
  show(members) {
    const width = this.box.clientWidth;
    const shown = JSON.stringify([width, members]);
    if (!width || shown === this.shown) return;
    Object.assign(this, { members, shown });
    const spots = new Map(members.map((it) => [it.name, Object.assign({ links: [] }, it)]));
    const link = (one, other) => {
      one.links.push(other);
      other.links.push(one);
    };
    for (const it of spots.values()) {
      it.parent = spots.get(it.from);
      if (it.parent) link(it, it.parent);
    }
    // All roots hang from a spot that isn't drawn. Members in a cycle have no root, and stand apart.
    const top = { links: [] };
    for (const it of spots.values()) if (!it.parent && (it.isRoot || it.links.length)) link(it, top);
    const hung = hang(top);
    this.spots = hung.slice(1);
    const fits = top.leaves <= Math.max(2, width / COLUMN);
    const apart = [...spots.values()].filter((it) => it.depth === undefined);
    this.draw(apart, width, inRows(apart, width, fits ? inLevels(top, hung, width) : inRings(top, width)));
  }

  /** Members that look alike and light up together share their elements. A thousand elements would be slow. */
  draw(apart, width, height) {
    for (const it of this.spots) it.reached = it.parent ? Math.max(it.parent.reached + HOP_MS, (it.share ?? 0) * WAY_MS) : 0;
    const all = [...this.spots, ...apart].sort((a, b) => a.radius - b.radius);
    const alike = Map.groupBy(all, (it) => `${it.tone} ${it.radius} ${Math.round(it.reached / STEP_MS)}`);
    this.groups = [...alike.values()].map((spots) => ({
      reached: spots[0].reached,
      lines: svg("path", { class: `lines ${spots[0].tone}`, d: spots.filter((it) => it.reached).map(line).join("") }),
      discs: svg("path", { class: `discs ${spots[0].tone}`, d: spots.map(disc).join("") }),
    }));
    const tip = svg("title", {});
    const onpointermove = ({ offsetX, offsetY }) => {
      const near = all.findLast((it) => Math.hypot(it.x - offsetX, it.y - offsetY) <= it.radius + 1);
      say(tip, near ? `${near.name} ${near.note}` : "");
    };
    const props = { viewBox: `0 0 ${width} ${height}`, role: "img", "aria-label": this.description, class: this.spots.length > 40 && "dense", onpointermove };
    const discs = svg("g", {}, tip, this.groups.map((it) => it.discs));
    this.box.replaceChildren(svg("svg", props, this.groups.map((it) => it.lines), discs, all.filter((it) => it.room).map(label)));
  }

  /** Lights the members up one after the other, by their `share` of the whole time. */
  play() {
    if (matchMedia("(prefers-reduced-motion: reduce)").matches) return;
    this.timers.splice(0).forEach(clearTimeout);
    for (const { reached, lines, discs } of this.groups.filter((it) => it.reached)) {
      const wait = (isWaiting) => [lines, discs].forEach((part) => part.classList.toggle("waiting", isWaiting));
      wait(true);
      this.timers.push(setTimeout(wait, reached, false));
    }
    if (this.spots.length > SPARKS_MAX) return;
    for (const it of this.spots.filter((it) => it.parent)) {
      const spark = this.box.firstChild.appendChild(svg("circle", { class: `spark ${it.tone}`, r: it.radius / 2 }));
      const ends = [it.parent, it].map(({ x, y }) => ({ opacity: 1, transform: `translate(${x}px, ${y}px)` }));
      spark.animate(ends, { delay: it.parent.reached, duration: it.reached - it.parent.reached }).onfinish = () => spark.remove();
    }
  }
}
