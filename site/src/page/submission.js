// The rules for code, tasks, and seeds, wherever they come from.

import { CODE_BYTES_MAX } from "../limits.js";
import { encode } from "../text.js";

/** @type {import("../protocol.js").TaskName[]} */
export const TASK_NAMES = ["fanout", "rounds", "failure", "hybrid"];
export const TOO_LONG = `The page takes programs of up to ${CODE_BYTES_MAX >> 10} KiB.`;

/** @param {unknown} name */
export const parseTask = (name) => TASK_NAMES.find((it) => it === name);

/** @param {string} text */
export const parseSeed = (text) => (/^\d{1,15}$/.test(text) ? Number(text) : undefined);

/** @param {string} code */
export const fits = (code) => code.length <= CODE_BYTES_MAX && encode(code).length <= CODE_BYTES_MAX;

/** @param {File} file */
export async function readCode(file) {
  if (!/\.py(\.txt)?$/i.test(file.name)) throw new Error(`${file.name} isn’t a Python file. The installed program also checks other languages.`);
  if (file.size > CODE_BYTES_MAX) throw new Error(`${file.name} is too large. ${TOO_LONG}`);
  try {
    return new TextDecoder("utf-8", { fatal: true }).decode(await file.arrayBuffer());
  } catch {
    throw new Error(`${file.name} can’t be read as text. Save it as UTF-8.`);
  }
}
