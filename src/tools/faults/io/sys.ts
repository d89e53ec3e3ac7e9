import { closeSync } from 'node:fs';
import { constants } from 'node:os';
import koffi from 'koffi';
import {
  calls,
  check,
  configured,
  openSocket,
  setSocketOption,
} from '../../../dataplane/io/index.js';
import { EXEMPT_PRIORITY } from '../wire/packet.js';

const O = { ASYNC: 0o20000, CLOEXEC: 0o2000000 };
const F = { SETFL: 4, SETOWN: 8, SETSIG: 10 };
const WNOHANG = 1;

/** A non-blocking socket whose packets no fault affects. */
export function openExemptSocket(family: number, type: number, protocol: number): number {
  const socket = openSocket(family, type, protocol);
  return configured(socket, (fd) => setSocketOption(fd, 'SO_PRIORITY', EXEMPT_PRIORITY));
}

/**
 * Stops a process until the result is called or this process dies, also by SIGKILL. When one end of a pipe
 * closes, the kernel sends the signal of F_SETSIG to the owner of the other end, see fcntl(2).
 */
export function pauseProcess(pid: number): () => void {
  const ends = new Int32Array(2);
  check(calls().pipe2(ends, O.CLOEXEC), 'pipe2');
  const resume = () => {
    for (const fd of ends) closeSync(fd);
  };
  try {
    for (const fd of ends) {
      check(calls().fcntl(fd, F.SETOWN, pid), 'F_SETOWN');
      check(calls().fcntl(fd, F.SETSIG, constants.signals.SIGCONT), 'F_SETSIG');
      check(calls().fcntl(fd, F.SETFL, O.ASYNC), 'F_SETFL');
    }
    process.kill(pid, 'SIGSTOP');
  } catch (error) {
    // The process has just exited.
    if (!String(error).includes('ESRCH')) throw error;
  }
  return resume;
}

/** Removes the zombie of a child that Node did not start. @returns Whether the child still runs. */
export const reapChild = (pid: number): boolean => calls().waitpid(pid, null, WNOHANG) === 0;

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
