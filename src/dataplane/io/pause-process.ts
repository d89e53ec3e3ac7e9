import { closeSync } from 'node:fs';
import { constants } from 'node:os';
import { calls, check } from './sys.ts';

const O = { ASYNC: 0o20000, CLOEXEC: 0o2000000 };
const F = { SETFL: 4, SETOWN: 8, SETSIG: 10 };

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
