// The system calls that take a path, or describe a file.

import { O } from "./descriptors.js";
import { Refusal, SystemError } from "./errors.js";
import { Content, Cursor, HOME, resolve } from "./files.js";

/** @import { Calls, Core } from "./core.js" */

const MODES = { pipe: 0o10600, file: 0o100644, folder: 0o40755 };
const STANDARD_FILES = ["/dev/stdin", "/dev/stdout", "/dev/stderr"];
const AT_FDCWD = -100;
/** The layouts of Emscripten's `stat` and `dirent`. */
const STAT = { bytes: 96, mode: 4, size: 24, blockSize: 32 };
const DIRENT = { bytes: 280, length: 16, name: 19 };

/** @param {Core} core @returns {Calls} */
export function fileCalls(core) {
  const files = () => core.process.machine.files;

  /** @param {number} fd */
  function cursor(fd) {
    const { stream } = core.process.descriptors.get(fd);
    if (stream instanceof Cursor) return stream;
    throw new SystemError("INVAL");
  }

  /** @param {number} at @param {number} folder The descriptor at which a relative path begins. */
  function path(at, folder = AT_FDCWD) {
    const text = core.memory.text(at);
    return resolve(folder === AT_FDCWD || text.startsWith("/") ? text : `${cursor(folder).path}/${text}`);
  }

  /** @param {number} at @param {Content | null} content */
  function stat(at, content, mode = content ? MODES.file : MODES.folder) {
    core.memory.span(at, STAT.bytes).fill(0);
    core.memory.set(at + STAT.mode, mode);
    core.memory.set(at + STAT.size, content?.size ?? 0);
    core.memory.set(at + STAT.blockSize, 4096);
  }

  return {
    __syscall_openat(folder, at, flags) {
      const [name, { descriptors }] = [path(at, folder), core.process];
      if (STANDARD_FILES.includes(name)) return descriptors.add(descriptors.get(STANDARD_FILES.indexOf(name)));
      const exists = files().entries.has(name);
      if (!exists && /^\/(dev|proc)\//.test(name)) throw new Refusal(`it opens ${name}`);
      if (flags & O.CREAT && (flags & O.EXCL || !exists)) files().create(name, new Content(files().quota));
      const content = files().find(name);
      if (flags & O.TRUNC) content?.resize(0);
      return descriptors.add({ stream: new Cursor(name, content, Boolean(flags & O.APPEND)), flags });
    },
    __syscall_getdents64(fd, at) {
      const name = files().list(cursor(fd).path)[cursor(fd).at++];
      if (name === undefined) return 0;
      core.memory.set(at, 1);
      core.memory.set(at + DIRENT.length, DIRENT.bytes);
      core.memory.setText(at + DIRENT.name, name);
      return DIRENT.bytes;
    },
    __syscall_fstat64(fd, at) {
      const { stream } = core.process.descriptors.get(fd);
      return stream instanceof Cursor ? stat(at, stream.content) : stat(at, null, MODES.pipe);
    },
    __syscall_renameat(oldFolder, oldName, newFolder, newName) {
      const [entry, target] = [files().remove(path(oldName, oldFolder)), path(newName, newFolder)];
      if (files().entries.has(target)) files().remove(target);
      files().create(target, entry);
    },
    __syscall_readlinkat() {
      throw new SystemError("INVAL");
    },
    __syscall_stat64: (name, at) => stat(at, files().find(path(name))),
    __syscall_lstat64: (name, at) => stat(at, files().find(path(name))),
    __syscall_newfstatat: (folder, name, at) => stat(at, files().find(path(name, folder))),
    __syscall_faccessat: (folder, name) => void files().find(path(name, folder)),
    __syscall_mkdirat: (folder, name) => files().create(path(name, folder), null),
    __syscall_unlinkat: (folder, name) => void files().remove(path(name, folder)),
    __syscall_rmdir: (name) => void files().remove(path(name)),
    __syscall_ftruncate64: (fd, size) => cursor(fd).content?.resize(size),
    __syscall_getcwd: (at) => core.memory.setText(at, HOME),
    __syscall_fdatasync: (fd) => void cursor(fd),
    fd_sync: (fd) => void cursor(fd),
  };
}
