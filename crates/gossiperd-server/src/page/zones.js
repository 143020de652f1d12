// Groups members by their zones.

/* global Tree, byName, el, num, say, shortened */

const hasZones = (members) => members.some((it) => it.zone);
const zoneTitle = (zone) => (zone ? `Zone ${zone}` : "Without a zone");

/** Draws a tree for each zone, or a single one if no member has a zone. */
export class ZoneTrees {
  /** By zone. They are kept, because each listens to the window. */
  cards = new Map();

  constructor(box, description) {
    Object.assign(this, { box, description, whole: new Tree(el("div", {}), description) });
  }

  /** Takes the members of `Tree.show`, each with its `zone`, and whether it `isUp`. */
  show(members) {
    if (!hasZones(members)) {
      this.place([this.whole.box]);
      return this.whole.show(members);
    }
    const zones = [...Map.groupBy(members, (it) => it.zone ?? "")].sort(([a], [b]) => !a - !b || byName(a, b));
    this.place(zones.map(([zone]) => this.card(zone).element));
    for (const [zone, inside] of zones) {
      const { element, tally, tree } = this.card(zone);
      const up = inside.filter((it) => it.isUp).length;
      element.classList.toggle("lost", !up);
      say(tally, `${num(up)} of ${num(inside.length)} up`);
      const names = new Set(inside.map((it) => it.name));
      const entered = (it) => ({ ...it, isRoot: true, note: it.note || `via ${shortened(it.from, 10)}` });
      tree.show(inside.map((it) => (it.from && !names.has(it.from) ? entered(it) : it)));
    }
  }

  card(zone) {
    if (!this.cards.has(zone)) {
      const [tally, tree] = [el("span", {}), new Tree(el("div", {}), `${zoneTitle(zone)}: ${this.description}`)];
      const element = el("section", { class: "zone", "data-zone": zone }, el("header", {}, el("h3", {}, zoneTitle(zone)), tally), tree.box);
      this.cards.set(zone, { element, tally, tree });
    }
    return this.cards.get(zone);
  }

  place(elements) {
    this.box.classList.toggle("zones", elements[0] !== this.whole.box);
    const isSame = elements.length === this.box.children.length && elements.every((it, at) => it === this.box.children[at]);
    if (!isSame) this.box.replaceChildren(...elements);
  }
}
