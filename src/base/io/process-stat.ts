import { readFileSync } from 'node:fs';
import { readOrEmpty } from './read-or-empty.ts';

/** Fields of proc_pid_stat(5) from the third on; none if the process does not exist or is a zombie. */
export function statOf(pid: number): readonly string[] {
  const text = readOrEmpty(`/proc/${pid}/stat`);
  // The process name, in parentheses, may contain spaces.
  const fields = text.slice(text.lastIndexOf(')') + 2).split(' ');
  return text === '' || fields[0] === 'Z' ? [] : fields;
}

/** Clock ticks since boot, which identify a process if its pid is reused; `undefined` if it has exited. */
export function startTimeOf(pid: number): string | undefined {
  return statOf(pid)[19];
}

export function bootId(): string {
  return readFileSync('/proc/sys/kernel/random/boot_id', 'utf8').trim();
}
