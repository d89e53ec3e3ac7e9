/** Tells the user of a failed task that it did not run as root, if its last words suggest that it had to. */
import { fstatSync, openSync, readdirSync, readSync } from 'node:fs';
import { attempt } from '../../../base/attempt.ts';
import { ownFd } from '../../../base/io/own-fd.ts';
import { writeReason } from '../../../model/task-reasons.ts';
import { type Exit, logNumbers } from './task-directory.ts';

/** Enough for an error and its stack trace. */
const TAIL_BYTES = 4096;
const DENIAL = /permission denied|operation not permitted|\bEACCES\b|\bEPERM\b|must be root/i;

export function explainDenial(exit: Exit, logPath: string): Exit {
  if (exit.exitCode === 0 || exit.oomKilled) return exit;
  if (!DENIAL.test(exit.error ?? attempt(() => readTail(logPath)) ?? '')) return exit;
  const advice = writeReason('deniedToNobody');
  return { ...exit, error: exit.error === undefined ? advice : `${exit.error}; ${advice}` };
}

function readTail(logPath: string): string {
  using file = ownFd(openSync(`${logPath}/log.${logNumbers(readdirSync(logPath)).at(-1)}`, 'r'));
  const tail = Buffer.alloc(TAIL_BYTES);
  const start = Math.max(0, fstatSync(file.fd).size - TAIL_BYTES);
  return tail.toString('latin1', 0, readSync(file.fd, tail, 0, TAIL_BYTES, start));
}
