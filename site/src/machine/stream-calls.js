// The system calls on descriptors: reading, writing, and waiting for either.

import { O } from "./descriptors.js";
import { Refusal, SystemError } from "./errors.js";
import { Cursor, Pipe } from "./files.js";

/** @import { Calls, Core } from "./core.js" */

/** Python can't add imports to its module. So python/kernel.py uses these descriptors as further calls. */
const KERNEL = { PARK: 1000, UNPARK: 1001, SPAWN: 1002, GETPID: 1003, CPU_TIME: 1004, REFUSE: 1005 };
const F = { DUPFD: 0, GETFL: 3, SETFL: 4, DUPFD_CLOEXEC: 1030 };
const POLL = { IN: 1, OUT: 4, NVAL: 32 };
const FIONBIO = 0x5421;
const REGULAR_FILE = 4;

/** @param {Core} core @returns {Calls} */
export function streamCalls(core) {
  const open = (/** @type {number} */ fd) => core.process.descriptors.get(fd);

  /** @param {Pipe | Cursor} stream @param {Uint8Array[]} buffers */
  function read(stream, buffers) {
    let total = 0;
    for (const buffer of buffers) {
      const bytes = stream.read(buffer.length);
      buffer.set(bytes);
      total += bytes.length;
    }
    return total;
  }

  /** @param {number} fd @param {Uint8Array[]} buffers */
  function write(fd, buffers) {
    let total = 0;
    for (const buffer of buffers) {
      open(fd).stream.write(buffer);
      total += buffer.length;
    }
    core.process.countOutput(total);
    return total;
  }

  /** Fills in an array of `pollfd`, and returns how many are ready. @param {number} at @param {number} count */
  function scan(at, count) {
    let ready = 0;
    for (let entry = at; entry < at + 8 * count; entry += 8) {
      const [fd, wanted] = [core.memory.get(entry), core.memory.get(entry + 4)];
      let events = POLL.NVAL;
      if (core.process.descriptors.has(fd)) {
        const { stream, flags } = open(fd);
        events = wanted & (flags & O.WRONLY ? POLL.OUT : stream.isReady ? POLL.IN : 0);
      }
      core.memory.view.setUint16(entry + 6, events, true);
      if (events) ready++;
    }
    return ready;
  }

  /** @param {number} fd @param {number} offset @param {number} whence */
  function seek(fd, offset, whence) {
    const { process } = core;
    if (fd === KERNEL.UNPARK) return process.unpark(offset);
    if (fd === KERNEL.SPAWN) return process.spawn(offset);
    if (fd === KERNEL.GETPID) return process.id;
    if (fd === KERNEL.CPU_TIME) return process.cpuTime * 1e6;
    const { stream } = open(fd);
    if (!(stream instanceof Cursor)) throw new SystemError("SPIPE");
    const position = offset + [0, stream.at, stream.content?.size ?? 0][whence];
    if (!(position >= 0)) throw new SystemError("INVAL");
    return (stream.at = position);
  }

  return {
    fd_read(fd, at, count, result) {
      const { stream, flags } = open(fd);
      const finish = () => core.memory.set(result, read(stream, core.memory.vectors(at, count)));
      if (stream.isReady) return finish();
      if (flags & O.NONBLOCK) throw new SystemError("AGAIN");
      return core.process.block(() => stream.isReady).then(finish);
    },
    fd_pread(fd, _at, _count, micros, result) {
      if (fd !== KERNEL.PARK) throw new Refusal("it calls os.pread");
      core.memory.set(result, 0);
      return core.process.park(micros ? micros / 1e3 : Infinity);
    },
    fd_write(fd, at, count, result) {
      if (fd === KERNEL.REFUSE) throw new Refusal(core.memory.text(core.memory.get(at)).slice(0, 200));
      core.memory.set(result, write(fd, core.memory.vectors(at, count)));
    },
    fd_seek: (fd, offset, whence, result) => core.memory.set64(result, seek(fd, offset, whence) ?? 0),
    fd_close: (fd) => core.process.descriptors.close(fd),
    fd_fdstat_get: (fd, at) => open(fd) && core.memory.set(at, REGULAR_FILE, 0, 0, 0, 0, 0),
    __syscall_poll(at, count, ms) {
      const ready = scan(at, count);
      if (ready || ms === 0) return ready;
      return core.process.block(() => scan(at, count) > 0, ms < 0 ? Infinity : ms).then(() => scan(at, count));
    },
    __syscall_pipe(at) {
      const stream = new Pipe(core.process.machine.files.quota);
      core.memory.set(at, ...[O.RDONLY, O.WRONLY].map((flags) => core.process.descriptors.add({ stream, flags })));
    },
    __syscall_dup: (fd) => core.process.descriptors.add(open(fd)),
    __syscall_dup3(fd, target) {
      const [file, { descriptors }] = [open(fd), core.process];
      if (descriptors.has(target)) descriptors.close(target);
      return descriptors.add(file, target);
    },
    __syscall_fcntl64(fd, command, at) {
      const file = open(fd);
      if (command === F.DUPFD || command === F.DUPFD_CLOEXEC) return core.process.descriptors.add(file, core.memory.get(at));
      if (command === F.SETFL) file.flags = (file.flags & ~O.NONBLOCK) | (core.memory.get(at) & O.NONBLOCK);
      return command === F.GETFL ? file.flags : 0;
    },
    __syscall_ioctl(fd, request, at) {
      const file = open(fd);
      if (request !== FIONBIO) throw new SystemError("NOTTY");
      file.flags = (file.flags & ~O.NONBLOCK) | (core.memory.get(core.memory.get(at)) ? O.NONBLOCK : 0);
    },
    // asyncio wakes its loop through a pair of sockets, which is a pipe here. No call makes another socket.
    __syscall_getsockname: (fd) => void open(fd),
    __syscall_sendto: (fd, at, size) => write(fd, [core.memory.span(at, size)]),
    __syscall_recvfrom(fd, at, size) {
      if (!open(fd).stream.isReady) throw new SystemError("AGAIN");
      return read(open(fd).stream, [core.memory.span(at, size)]);
    },
    __syscall_socket() {
      throw new Refusal("it uses a socket");
    },
  };
}
