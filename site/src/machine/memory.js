// Reads and writes C's values in the memory of a wasm instance.

import { decode, encode } from "../text.js";

export class Memory {
  #memory;
  #bytes = new Uint8Array();
  #view = new DataView(this.#bytes.buffer);

  /** @param {WebAssembly.Memory} memory */
  constructor(memory) {
    this.#memory = memory;
  }

  get bytes() {
    // When the memory grows, all earlier views become empty.
    if (this.#bytes.length === 0) {
      this.#bytes = new Uint8Array(this.#memory.buffer);
      this.#view = new DataView(this.#memory.buffer);
    }
    return this.#bytes;
  }

  get view() {
    return this.bytes && this.#view;
  }

  /** @param {number} size */
  growTo(size) {
    if (size > this.bytes.length) this.#memory.grow(Math.ceil((size - this.bytes.length) / 65536));
  }

  /** @param {number} at */
  get(at) {
    return this.view.getUint32(at, true);
  }

  /** Writes consecutive words of 32 bits. @param {number} at @param {number[]} words */
  set(at, ...words) {
    for (let index = 0; index < words.length; index++) this.view.setUint32(at + 4 * index, words[index], true);
  }

  /** @param {number} at @param {number} value */
  set64(at, value) {
    this.view.setBigUint64(at, BigInt(Math.round(value)), true);
  }

  /** @param {number} at @param {number} size */
  span(at, size) {
    return this.bytes.subarray(at, at + size);
  }

  /** @param {number} at */
  text(at) {
    return decode(this.bytes.subarray(at, this.bytes.indexOf(0, at)));
  }

  /** Returns the size, with the final zero. @param {number} at @param {string} text */
  setText(at, text) {
    const bytes = encode(`${text}\0`);
    this.bytes.set(bytes, at);
    return bytes.length;
  }

  /** The buffers of an array of `iovec`. @param {number} at @param {number} count */
  vectors(at, count) {
    const spans = [];
    for (let next = at; next < at + 8 * count; next += 8) spans.push(this.span(this.get(next), this.get(next + 4)));
    return spans;
  }
}
