import { closeSync } from 'node:fs';
import { constants } from 'node:os';
import koffi from 'koffi';
import { calls, check } from '../../../dataplane/io/index.js';
import { EXEMPT_PRIORITY } from '../wire/packet.js';

const library = koffi.load(null);

export const libc = {
  read: library.func('read', 'long', ['int', 'void *', 'size_t']),
  sendto: library.func('sendto', 'long', ['int', 'void *', 'size_t', 'int', 'void *', 'uint']),
  recvfrom: library.func('recvfrom', 'long', [
    'int',
    'void *',
    'size_t',
    'int',
    'void *',
    'void *',
  ]),
  pipe2: library.func('pipe2', 'int', ['void *', 'int']),
  fcntl: library.func('fcntl', 'int', ['int', 'int', 'long']),
  waitpid: library.func('waitpid', 'int', ['int', 'void *', 'int']),
};

export const AF = { INET: 2, INET6: 10, PACKET: 17 } as const;
export const SOCK = { DGRAM: 2, RAW: 3 } as const;
export const SOL_SOCKET = 1;
const SO_PRIORITY = 12;
const O = { NONBLOCK: 0o4000, ASYNC: 0o20000, CLOEXEC: 0o2000000 };
const F = { SETFL: 4, SETOWN: 8, SETSIG: 10 };
const WNOHANG = 1;

export function setOption(fd: number, level: number, option: number, value: number): void {
  check(calls().setsockopt(fd, level, option, Int32Array.of(value), 4), `setsockopt ${option}`);
}

/** A non-blocking socket whose packets no fault affects. */
export function openExemptSocket(family: number, type: number, protocol: number): number {
  const fd = check(calls().socket(family, type | O.NONBLOCK | O.CLOEXEC, protocol), 'socket');
  try {
    setOption(fd, SOL_SOCKET, SO_PRIORITY, EXEMPT_PRIORITY);
    return fd;
  } catch (error) {
    closeSync(fd);
    throw error;
  }
}

/**
 * Stops a process until the result is called or this process dies, also by SIGKILL. When one end of a pipe
 * closes, the kernel sends the signal of F_SETSIG to the owner of the other end, see fcntl(2).
 */
export function pauseProcess(pid: number): () => void {
  const ends = new Int32Array(2);
  check(libc.pipe2(ends, O.CLOEXEC), 'pipe2');
  const resume = () => {
    for (const fd of ends) closeSync(fd);
  };
  try {
    for (const fd of ends) {
      check(libc.fcntl(fd, F.SETOWN, pid), 'F_SETOWN');
      check(libc.fcntl(fd, F.SETSIG, constants.signals.SIGCONT), 'F_SETSIG');
      check(libc.fcntl(fd, F.SETFL, O.ASYNC), 'F_SETFL');
    }
    process.kill(pid, 'SIGSTOP');
  } catch (error) {
    // The process has just exited.
    if (!String(error).includes('ESRCH')) throw error;
  }
  return resume;
}

/** Removes the zombie of a child that Node did not start. @returns Whether the child still runs. */
export const reapChild = (pid: number): boolean => libc.waitpid(pid, null, WNOHANG) === 0;

/** koffi stops polling when a handle is garbage collected. */
const polls = new Set<unknown>();

/** Polls the descriptor until the result is called. */
export function onReadable(fd: number, read: () => void): () => void {
  const poll = koffi.node.poll(fd, { readable: true }, read);
  polls.add(poll);
  return () => {
    polls.delete(poll);
    poll.close();
  };
}
