// Places the nodes: a tree in levels, a grid in rows, and anything else in a ring.

/** Places in the unit square for a tree with n1 at the top; undefined if the links form no tree. */
function tree({ nodes, links }) {
  if (links.size !== nodes.length - 1) return undefined;
  const near = (node) => [...links.values()].flatMap(({ a, b }) => (a === node ? [b] : b === node ? [a] : []));
  const places = new Map();
  let leaves = 0;
  const visit = (node, y) => {
    const place = { x: 0, y };
    places.set(node, place);
    const below = near(node).sort((a, b) => a.index - b.index).flatMap((it) => (places.has(it) ? [] : [visit(it, y + 1)]));
    place.x = below.length > 0 ? (below[0].x + below.at(-1).x) / 2 : leaves++;
    return place;
  };
  visit(nodes[0], 0);
  return places.size === nodes.length ? normalized(nodes.map((node) => places.get(node))) : undefined;
}

function grid({ nodes, links }) {
  const side = Math.ceil(Math.sqrt(nodes.length));
  const places = nodes.map((_, index) => ({ x: index % side, y: Math.floor(index / side) }));
  const isStep = ({ a, b }) => distance(places[a.index], places[b.index]) === 1;
  return links.size >= nodes.length && [...links.values()].every(isStep) ? normalized(places) : undefined;
}

/** Places at equal distances on an ellipse that is `stretch` times as wide as it is high. */
function ring({ nodes }, stretch) {
  const angles = Array.from({ length: 720 }, (_, step) => (step * Math.PI) / 360);
  const points = angles.map((angle) => ({ x: stretch * Math.sin(angle), y: -Math.cos(angle) }));
  let length = 0;
  const lengths = points.map((point, step) => (length += distance(point, points[Math.max(step - 1, 0)])));
  const at = (share) => points[lengths.findIndex((it) => it >= share * length)];
  // Two nodes stand side by side.
  return normalized(nodes.map((_, index) => (nodes.length === 2 ? { x: index, y: 0 } : at(index / nodes.length))));
}

function normalized(places) {
  const scaled = (axis) => {
    const all = places.map((place) => place[axis]);
    const [least, most] = [Math.min(...all), Math.max(...all)];
    return (place) => (most > least ? (place[axis] - least) / (most - least) : 0.5);
  };
  const [x, y] = [scaled("x"), scaled("y")];
  return places.map((place) => ({ x: x(place), y: y(place) }));
}

export const distance = (a, b) => Math.hypot(a.x - b.x, a.y - b.y);

/** The center of each node and their common radius, in pixels. */
export function layout(trace, hasLinks, width, height) {
  const isCrowded = trace.nodes.length > 12;
  // On a low stage, the margins shrink, but the lowest nodes keep the room for their labels.
  const scale = Math.min(1, height / 330);
  // Only a narrow top row may reach up between the values and the faults.
  const [top, bottom] = isCrowded ? [60, 32] : [hasLinks && grid(trace) ? 76 : 68 * scale, Math.max(42, 56 * scale)];
  const margin = { x: Math.min(width * 0.14, isCrowded ? 40 : 110), top, bottom };
  const tall = Math.max(height - margin.top - margin.bottom, 40);
  const fit = (units, stretch) => {
    const wide = Math.min(width - 2 * margin.x, tall * stretch);
    const places = units.map(({ x, y }) => ({ x: (width - wide) / 2 + x * wide, y: margin.top + y * tall }));
    const gap = Math.min(200, ...places.flatMap((a, index) => places.slice(0, index).map((b) => distance(a, b))));
    return { places, gap, radius: Math.max(8, Math.min(gap * 0.36, isCrowded ? 20 : 34, width / 15, Math.max(16, height / 13))) };
  };
  const oval = Math.max(0.1, Math.min(isCrowded ? 2.4 : 1.6, (width - 2 * margin.x) / tall));
  const round = fit(ring(trace, oval), oval);
  const units = hasLinks && (tree(trace) ?? grid(trace));
  if (!units) return round;
  const stretch = isCrowded || units.every(({ x }) => x === 0.5) ? 9 : 2.5;
  const [upright, sideways] = [units, units.map(({ x, y }) => ({ x: y, y: x }))].map((it) => fit(it, stretch));
  const isLine = units.every(({ x }) => x === 0.5);
  const best = sideways.gap > upright.gap * (isLine ? 1 : 1.25) && (isLine || upright.gap < 60) ? sideways : upright;
  // A long line has more room in a ring. A tree's links would cross there, so only a crowded tree moves.
  return best.gap < (isLine ? 60 : 24) && round.gap > best.gap * 1.4 ? round : best;
}
