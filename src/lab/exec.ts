import { existsSync, mkdirSync, readdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { parentPid, readNamespace, withDescendants } from '../base/io/processes.ts';
import { endProcess, recordProcess } from './process.ts';
import { pidsIn } from './wire.ts';

/**
 * Each command of `lab exec` gets a UTS namespace, which identifies what it starts: a daemon changes its parent, session
 * and environment, but not that. This folder has an empty file for each, named like the namespace.
 */
const FOLDER = 'exec';
const RECORD = ': >"$0/$(readlink /proc/self/ns/uts)" && exec "$@"';
/** Short, because interactive shells ignore SIGTERM. */
const TERM_TIMEOUT_MS = 2_000;
/** Processes may start others while they are stopped. */
const ROUNDS_MAX = 5;

/** Command line that runs `command` so that `endCommands` finds its processes. */
export function recordedCommand(dir: string, command: readonly string[]): readonly string[] {
  const folder = join(dir, FOLDER);
  mkdirSync(folder, { recursive: true });
  return ['unshare', '--uts', '--', 'sh', '-c', RECORD, folder, ...command];
}

/** Stops the recorded commands in the lab's network namespaces and their descendants, except those that called this process. */
export async function endCommands(dir: string, namespaces: readonly string[]): Promise<void> {
  const folder = join(dir, FOLDER);
  if (!existsSync(folder)) return;
  const recorded = new Set(readdirSync(folder));
  for (let round = 0; round < ROUNDS_MAX; round++) {
    const inside = (await Promise.all(namespaces.map(pidsIn))).flat();
    const pids = withDescendants(inside.filter((pid) => recorded.has(utsNamespaceOf(pid))));
    for (let pid = process.pid; pid > 0; pid = parentPid(pid)) pids.delete(pid);
    const records = [...pids].flatMap((pid) => recordProcess(pid) ?? []);
    if (records.length === 0) break;
    await Promise.all(records.map((record) => endProcess(record, [], TERM_TIMEOUT_MS)));
  }
  rmSync(folder, { recursive: true, force: true });
}

/** A process that has exited has none. */
const utsNamespaceOf = (pid: number) => readNamespace(pid, 'uts') ?? '';
