/** Finds out whether a process will notice its stop signal. */
import { readOrEmpty } from '../../base/io/read-or-empty.ts';
import type { Grace } from '../../model/lasting-data.ts';

/** The first process of a PID namespace gets only the signals that it catches or blocks (pid_namespaces(7)). */
function ignoresSignal(pid: number, signal: number): boolean {
  const status = readOrEmpty(`/proc/${pid}/status`);
  const masks = status.matchAll(/^(Sig\w{3}):\t([\da-f]+)$/gm).toArray();
  const isIn = (mask: string) => {
    const bits = masks.find(([, name]) => name === mask)?.[2] ?? '0';
    return ((BigInt(`0x${bits}`) >> BigInt(signal - 1)) & 1n) === 1n;
  };
  if (isIn('SigCgt') || isIn('SigBlk')) return false;
  // sigtimedwait(2) unblocks the signals while it waits for them. The file says `0` unless it knows where a process sleeps.
  if (/^0?$|sigtimedwait/.test(readOrEmpty(`/proc/${pid}/wchan`))) return false;
  return isIn('SigIgn') || /^NSpid:.*\t1$/m.test(status);
}

/** Call it before the signal is sent, because many programs ignore a second one. */
export const chooseGraceMs = (
  { graceMs, ignoredGraceMs }: Grace,
  pid: number,
  signal: number | undefined,
): number =>
  ignoredGraceMs !== undefined && signal && ignoresSignal(pid, signal) ? ignoredGraceMs : graceMs;
