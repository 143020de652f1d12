// Does long work in slices of time, so that timers and requests run in between. It needs Node.

/**
 * Work that yields after each small step, and returns its result.
 * @template T
 * @typedef {Generator<undefined, T, undefined>} Steps
 */

// The event loop gets a turn after this many milliseconds.
const SLICE = 4;
const [QUOTE, BACKSLASH, COMMA, ...BRACKETS] = [...'"\\,[{]}'].map((it) => it.charCodeAt(0));
const [OPENING, CLOSING] = [BRACKETS.slice(0, 2), BRACKETS.slice(2)];

export class Slicer {
  /** The CPU time of all slices so far, in milliseconds. */
  cost = 0;
  #nextTurn;

  /** @param {() => Promise<unknown>} nextTurn Waits for a turn of the event loop. */
  constructor(nextTurn) {
    this.#nextTurn = nextTurn;
  }

  /** @template T @param {Steps<T>} steps @returns {Promise<T>} */
  async run(steps) {
    const { process } = /** @type {any} */ (globalThis);
    for (;;) {
      const [before, end] = [process.cpuUsage(), performance.now() + SLICE];
      let step = steps.next();
      while (!step.done && performance.now() < end) step = steps.next();
      const { user, system } = process.cpuUsage(before);
      this.cost += (user + system) / 1000;
      if (step.done) return step.value;
      await this.#nextTurn();
    }
  }
}

/**
 * Like `JSON.parse`, for an object whose `field` is a long array. A step parses the items in about
 * `stepBytes`. No object before that field may have a field of the same name.
 * @param {any} json A `Buffer`. @param {string} field @param {number} stepBytes
 * @returns {Steps<any>}
 */
export function* parseInSteps(json, field, stepBytes) {
  // Strings escape their quotes, so no string contains this.
  const opening = `"${field}":[`;
  const offset = json.indexOf(opening);
  if (offset === -1) return JSON.parse(json.toString());
  const first = offset + opening.length;
  const items = [];
  let end = first - 1;
  do {
    const start = end + 1;
    end = endOfItems(json, start, start + stepBytes);
    for (const item of JSON.parse(`[${json.toString("utf8", start, end)}]`)) items.push(item);
    yield;
  } while (json[end] === COMMA);
  const others = JSON.parse(json.toString("utf8", 0, first) + json.toString("utf8", end));
  return { ...others, [field]: items };
}

/**
 * Returns the offset of the first comma between two items after `least`, or of the array's end.
 * @param {Uint8Array} json @param {number} start The offset of an item. @param {number} least
 */
function endOfItems(json, start, least) {
  let [depth, isQuoted] = [0, false];
  for (let index = start; index < json.length; index++) {
    const byte = json[index];
    if (byte === QUOTE) isQuoted = !isQuoted;
    else if (isQuoted) index += byte === BACKSLASH ? 1 : 0;
    else if (OPENING.includes(byte)) depth++;
    else if (CLOSING.includes(byte) && --depth < 0) return index;
    else if (byte === COMMA && depth === 0 && index >= least) return index;
  }
  return json.length;
}
