// Where a file of the repository is in the manual. Paths are relative to the repository, and addresses to the manual's folder.

import { posix } from "node:path";

export const FRONT_PAGE = "docs/README.md";
export const WORKBENCH = "../index.html";

/**
 * The extension is the address's only dot, because a host may hide `.ci`, or run `fanout.py.html` as a script.
 * @param {string} path The path without the extension that is replaced. @param {string} extension
 */
export function addressOf(path, extension) {
  const place = path.startsWith("docs/") ? path.slice("docs/".length) : `repository/${path}`;
  return `${place.replace(/(^|\/)README$/, "$1index").replace(/(^|\/)\./g, "$1dot-").replace(/[^\w/-]/g, "-")}${extension}`;
}

/** The relative link from one address to another. @param {string} from @param {string} to */
export const between = (from, to) => posix.relative(posix.join("/manual", posix.dirname(from)), posix.join("/manual", to));
