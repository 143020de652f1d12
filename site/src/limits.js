// The limits of the page. docs/learn/browser.md states them for its users.

export const MIB = 1 << 20;

/** The program in UTF-8, whether it is typed, dropped, or unpacked from a link. */
export const CODE_BYTES_MAX = 128 << 10;
/** The memory of one node. An interpreter begins with 30 MiB, and each thread takes up to 256 KiB. */
export const NODE_BYTES_MAX = 256 * MIB;
/** The memory that all nodes together may add to what they begin with. */
export const GROWTH_BYTES_MAX = 1024 * MIB;
/** The open files of one node, and the files and folders of all nodes. */
export const FILES_MAX = 256;
/** The bytes in all files and all pipes, which includes the output that the checker hasn't read yet. */
export const STORED_BYTES_MAX = 96 * MIB;
/** The page ends a worker that gives no sign of life for this long. Only a loop within C code does that. */
export const SILENT_SECONDS_MAX = 20;
/** The page shows this many lines of the nodes' stderr, and this many characters of each line. */
export const LINES_SHOWN_MAX = 200;
export const LINE_CHARS_MAX = 1000;
