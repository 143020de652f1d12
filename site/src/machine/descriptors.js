// The open files of one process.

import { FILES_MAX } from "../limits.js";
import { Refusal, SystemError } from "./errors.js";
import { Pipe } from "./files.js";

/** @import { Cursor } from "./files.js" */
/** @typedef {{ stream: Pipe | Cursor, flags: number }} OpenFile */

/** The flags of `open`. */
export const O = { RDONLY: 0, WRONLY: 1, CREAT: 64, EXCL: 128, TRUNC: 512, APPEND: 1024, NONBLOCK: 2048 };

export class Descriptors {
  /** @type {Map<number, OpenFile>} */
  #open = new Map();

  /** @param {number} fd */
  has(fd) {
    return this.#open.has(fd);
  }

  /** @param {number} fd */
  get(fd) {
    const file = this.#open.get(fd);
    if (!file) throw new SystemError("BADF");
    return file;
  }

  /** Returns the first free descriptor from `fd` on. @param {OpenFile} file */
  add(file, fd = 0) {
    if (this.#open.size >= FILES_MAX) throw new Refusal(`it keeps more than ${FILES_MAX} files open`);
    while (this.has(fd)) fd++;
    this.#open.set(fd, file);
    return fd;
  }

  /** A pipe ends with the last descriptor of its writing end. @param {number} fd */
  close(fd) {
    const file = this.get(fd);
    this.#open.delete(fd);
    const isLast = ![...this.#open.values()].includes(file);
    if (isLast && file.stream instanceof Pipe && file.flags & O.WRONLY) file.stream.isClosed = true;
  }
}
