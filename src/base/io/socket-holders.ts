/** Finds the processes that hold a socket, by its inode. A process can exit at any time, so reading one never fails. */
import { readdirSync, readlinkSync } from 'node:fs';
import { setImmediate } from 'node:timers/promises';
import { attempt } from '../attempt.ts';
import { listPids } from './processes.ts';
import { readOrEmpty } from './read-or-empty.ts';

/** The event loop runs after this many descriptors, which take about a millisecond. */
const DESCRIPTORS_PER_TURN = 256;

export async function listSocketInodes(pid: number): Promise<Set<number>> {
  const inodes = new Set<number>();
  for (const [i, fd] of (attempt(() => readdirSync(`/proc/${pid}/fd`)) ?? []).entries()) {
    if ((i + 1) % DESCRIPTORS_PER_TURN === 0) await setImmediate();
    const target = attempt(() => readlinkSync(`/proc/${pid}/fd/${fd}`)) ?? '';
    const inode = /^socket:\[(\d+)\]$/.exec(target)?.[1];
    if (inode !== undefined) inodes.add(Number(inode));
  }
  return inodes;
}

/** Reads the descriptors of all processes, so callers keep the result. */
export async function findSocketHolders(inode: number): Promise<number[]> {
  const holders: number[] = [];
  for (const pid of listPids()) {
    if ((await listSocketInodes(pid)).has(inode)) holders.push(pid);
    await setImmediate();
  }
  return holders;
}

/** Lists the children of a process's main thread. A kernel without `CONFIG_PROC_CHILDREN` shows none. */
export const listChildren = (pid: number): number[] =>
  readOrEmpty(`/proc/${pid}/task/${pid}/children`).match(/\d+/g)?.map(Number) ?? [];
