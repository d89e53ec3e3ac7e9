/** Lists and inspects processes through /proc. A process can exit at any time, so reading one never throws. */
import { readdirSync, readFileSync, readlinkSync } from 'node:fs';
import { attempt } from '../attempt.ts';
import { groupBy } from '../collections.ts';
import { statOf } from './process-stat.ts';

const listIds = (directory: string) => readdirSync(directory).map(Number).filter(Number.isInteger);

export const listPids = (): number[] => listIds('/proc');

export const listThreads = (pid: number): number[] =>
  attempt(() => listIds(`/proc/${pid}/task`)) ?? [];

/** Returns 0 if the process has exited or has no parent. */
export const parentPid = (pid: number): number => Number(statOf(pid)[1] ?? 0);

export const commandLineOf = (pid: number): readonly string[] =>
  attempt(() => readFileSync(`/proc/${pid}/cmdline`, 'utf8').split('\0')) ?? [];

/** Adds all descendants, parents first, including those that have moved to namespaces of their own. */
export function withDescendants(pids: readonly number[]): Set<number> {
  const found = new Set(pids);
  if (found.size === 0) return found;
  const children = groupBy(listPids(), parentPid);
  for (const pid of found) for (const child of children.get(pid) ?? []) found.add(child);
  return found;
}

type NamespaceKind = 'mnt' | 'pid' | 'uts';

/** Returns a name such as `pid:[4026531836]`, or `undefined` if the process has exited or may not be inspected. */
export const readNamespace = (pid: number, kind: NamespaceKind): string | undefined =>
  attempt(() => readlinkSync(`/proc/${pid}/ns/${kind}`));

/** Lists the processes that share a namespace with `pid`, including itself. */
export function listNamespaceMembers(pid: number, kind: NamespaceKind): number[] {
  const namespace = readNamespace(pid, kind);
  if (namespace === undefined) return [];
  return listPids().filter((other) => readNamespace(other, kind) === namespace);
}
