import { readdirSync, readFileSync, readlinkSync } from 'node:fs';
import { attempt } from '../attempt.ts';
import { canonicalAddress } from '../ip-address.ts';
import { listPids } from './processes.ts';
import { readOrEmpty } from './read-or-empty.ts';

/** Limits the search, which blocks the event loop. */
const PROCESSES_MAX = 5000;

const TCP_LISTEN = '0A';

/** The tables print an address as 32-bit words in host byte order, which is little-endian on all supported CPUs. */
function decodeAddress(hex: string): string {
  const bytes = Buffer.from(hex, 'hex').swap32();
  if (bytes.length === 4) return bytes.join('.');
  const groups = Array.from({ length: 8 }, (_, i) => bytes.toString('hex', 2 * i, 2 * i + 2));
  return canonicalAddress(groups.join(':')) ?? '';
}

/** The address of each socket that listens on a port of this network namespace, by inode. */
export function listListeners(protocol: 'tcp' | 'udp', port: number): Map<string, string> {
  const wanted = port.toString(16).toUpperCase().padStart(4, '0');
  const inodes = new Map<string, string>();
  for (const table of [protocol, `${protocol}6`]) {
    for (const line of readOrEmpty(`/proc/net/${table}`).split('\n').slice(1)) {
      const columns = line.trim().split(/\s+/);
      const local = columns[1] ?? '';
      if (!local.endsWith(`:${wanted}`)) continue;
      if (protocol === 'tcp' && columns[3] !== TCP_LISTEN) continue;
      if (columns[9] !== undefined)
        inodes.set(columns[9], decodeAddress(local.slice(0, local.indexOf(':'))));
    }
  }
  return inodes;
}

/** @throws If the process has ended or belongs to another user. */
export function listSocketInodes(pid: number): string[] {
  return readdirSync(`/proc/${pid}/fd`).flatMap((fd) => {
    const target = attempt(() => readlinkSync(`/proc/${pid}/fd/${fd}`)) ?? '';
    return /^socket:\[(\d+)\]$/.exec(target)?.[1] ?? [];
  });
}

/**
 * The process that listens on a port of this network namespace, for an error message: `process 812 (dockerd)`, or
 * `another program` if it cannot be found. A UDP port without a process belongs to the kernel, for example to a vxlan device.
 */
export const portHolder = (protocol: 'tcp' | 'udp', port: number): string =>
  findPortHolder(protocol, port).text;

/** `program` is empty if the process cannot be found. */
export function findPortHolder(
  protocol: 'tcp' | 'udp',
  port: number,
  inodes = listListeners(protocol, port),
) {
  const text = protocol === 'udp' ? 'another program or a vxlan device' : 'another program';
  const unknown = { text, program: '' };
  if (inodes.size === 0) return unknown;
  for (const pid of listPids().slice(0, PROCESSES_MAX)) {
    try {
      if (!listSocketInodes(pid).some((inode) => inodes.has(inode))) continue;
      const program = readFileSync(`/proc/${pid}/comm`, 'utf8').trim();
      return { text: `process ${pid} (${program})`, program };
    } catch {
      // The process has ended or belongs to another user.
    }
  }
  return unknown;
}
