import { readFileSync, readlinkSync } from 'node:fs';

export interface TrafficCounters {
  readonly bytes: number;
  readonly packets: number;
  readonly errors: number;
  readonly dropped: number;
}

export interface InterfaceCounters {
  readonly name: string;
  readonly rx: TrafficCounters;
  readonly tx: TrafficCounters;
}

/** Parses `/proc/net/dev`, which has eight columns for each direction. */
export function parseInterfaceCounters(text: string): InterfaceCounters[] {
  return text.split('\n').flatMap((line) => {
    const [name = '', fields] = line.split(':');
    if (fields === undefined) return [];
    const columns = fields.trim().split(/ +/).map(Number);
    return { name: name.trim(), rx: countersOf(columns), tx: countersOf(columns.slice(8)) };
  });
}

function countersOf([bytes = 0, packets = 0, errors = 0, dropped = 0]: readonly number[]) {
  return { bytes, packets, errors, dropped };
}

/**
 * Reads the interfaces of a process's own network namespace, except the loopback. A process on the host's network has none.
 *
 * @returns `undefined` if the process has exited, or runs in another PID namespace.
 */
export function readInterfaceCounters(pid: number): InterfaceCounters[] | undefined {
  try {
    if (readlinkSync(`/proc/${pid}/ns/net`) === readlinkSync('/proc/self/ns/net')) return [];
    const all = parseInterfaceCounters(readFileSync(`/proc/${pid}/net/dev`, 'utf8'));
    return all.filter(({ name }) => name !== 'lo');
  } catch {
    return undefined;
  }
}
