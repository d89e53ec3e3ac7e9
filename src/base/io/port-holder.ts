import { readdirSync, readFileSync, readlinkSync } from 'node:fs';
import { listPids } from './processes.js';
import { readOrEmpty } from './read-or-empty.js';

/** Limits the search, which blocks the event loop. */
const PROCESSES_MAX = 5000;

const TCP_LISTEN = '0A';

function inodesOf(protocol: 'tcp' | 'udp', port: number): Set<string> {
  const wanted = port.toString(16).toUpperCase().padStart(4, '0');
  const inodes = new Set<string>();
  for (const table of [protocol, `${protocol}6`]) {
    for (const line of readOrEmpty(`/proc/net/${table}`).split('\n').slice(1)) {
      const columns = line.trim().split(/\s+/);
      const local = columns[1] ?? '';
      if (!local.endsWith(`:${wanted}`)) continue;
      if (protocol === 'tcp' && columns[3] !== TCP_LISTEN) continue;
      if (columns[9] !== undefined) inodes.add(columns[9]);
    }
  }
  return inodes;
}

/**
 * The process that listens on a port of this network namespace, for an error message: `process 812 (dockerd)`, or
 * `another program` if it cannot be found. A UDP port without a process belongs to the kernel, for example to a vxlan device.
 */
export const portHolder = (protocol: 'tcp' | 'udp', port: number): string =>
  findPortHolder(protocol, port).text;

/** `program` is empty if the process cannot be found. */
export function findPortHolder(protocol: 'tcp' | 'udp', port: number) {
  const inodes = inodesOf(protocol, port);
  const text = protocol === 'udp' ? 'another program or a vxlan device' : 'another program';
  const unknown = { text, program: '' };
  if (inodes.size === 0) return unknown;
  for (const pid of listPids().slice(0, PROCESSES_MAX)) {
    try {
      for (const fd of readdirSync(`/proc/${pid}/fd`)) {
        const match = /^socket:\[(\d+)\]$/.exec(readlinkSync(`/proc/${pid}/fd/${fd}`));
        if (match?.[1] === undefined || !inodes.has(match[1])) continue;
        const program = readFileSync(`/proc/${pid}/comm`, 'utf8').trim();
        return { text: `process ${pid} (${program})`, program };
      }
    } catch {
      // The process has ended or belongs to another user.
    }
  }
  return unknown;
}
