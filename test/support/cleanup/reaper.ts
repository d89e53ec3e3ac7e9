/** `node reaper.js LEDGER`: removes what the ledger's owner has left. Product modules load only when they are needed. */
import { execFileSync, spawnSync } from 'node:child_process';
import { existsSync, readdirSync, readlinkSync, rmSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { attempt } from '../../../src/base/attempt.ts';
import { withDescendants } from '../../../src/base/io/processes.ts';
import { readOrEmpty } from '../../../src/base/io/read-or-empty.ts';
import { listCgroupPids, removeCgroup } from '../../../src/lab/cgroups.ts';
import {
  isLabProcessRunning,
  type ProcessRecord,
  recordProcess,
} from '../../../src/lab/process.ts';
import { removeUnusedMounts } from '../../../src/lab/run-directories.ts';
import { prefixOf } from '../../../src/lab/state.ts';
import { keepLabLogs } from '../logs.ts';
import { until } from '../until.ts';
import { listOwnedPids, listResources, listSubdirectories, type Resource } from './ledger.ts';

const KILL_TIMEOUT_MS = 20_000;
/** How far below an owned directory labs and host runtimes are found. */
const SEARCH_DEPTH = 3;

const [, , ledger = ''] = process.argv;
// The ledger is deleted at the end, so another directory must not be mistaken for one.
if (!/^\/(.*\/)?shoal-ledger-\w{6}(\/child-\w{6})*$/.test(ledger))
  throw new Error(`'${ledger}' is not a ledger: pass a path such as /tmp/shoal-ledger-XXXXXX`);
// The reader of our output may have been killed together with the owner.
process.stderr.on('error', () => {});

const listPaths = (kind: Resource['kind']): readonly string[] =>
  listResources(ledger).flatMap((resource) => (resource.kind === kind ? [resource.path] : []));

const listTree = (dir: string, depth: number): readonly string[] => [
  dir,
  ...(depth > 0 ? listSubdirectories(dir) : []).flatMap((child) => listTree(child, depth - 1)),
];

const findDirectoriesWith = (...names: readonly string[]): readonly string[] =>
  listPaths('directory')
    .flatMap((dir) => listTree(dir, SEARCH_DEPTH))
    .filter((dir) => names.every((name) => existsSync(join(dir, name))));

/** `shoal lab up --engine` makes the lab's directory a link, whose target is named after it. Other links are not ours. */
const findLinkedLabs = (): readonly string[] =>
  findDirectoriesWith()
    .flatMap((dir) =>
      (attempt(() => readdirSync(dir, { withFileTypes: true })) ?? [])
        .filter((entry) => entry.isSymbolicLink())
        .map(({ name }) => join(dir, name)),
    )
    .filter((link) => attempt(() => basename(readlinkSync(link))) === prefixOf(link));

/** A failure is reported, and does not stop the remaining cleanup. */
async function removeEach(
  paths: readonly string[],
  remove: (path: string) => unknown,
): Promise<void> {
  for (const path of paths)
    try {
      await remove(path);
    } catch (error) {
      process.stderr.write(`cannot clean up ${path}: ${error}\n`);
      process.exitCode = 1;
    }
}

/** Repeats until no process is left, because they may fork meanwhile. */
async function killAll(list: () => readonly number[]): Promise<void> {
  let alive: readonly ProcessRecord[] = [];
  const explain = () => alive.map(({ pid }) => pid).join(', ');
  await until('processes exit', { timeoutMs: KILL_TIMEOUT_MS, explain }, () => {
    const pids = new Set([...list(), ...listRunning(alive)]);
    for (const spared of [process.pid, process.ppid]) pids.delete(spared);
    alive = recordAll(pids);
    for (const { pid } of alive) attempt(() => process.kill(pid, 'SIGKILL'));
    return alive.length === 0;
  });
}

const recordAll = (pids: Iterable<number>): readonly ProcessRecord[] =>
  [...pids].flatMap((pid) => recordProcess(pid) ?? []);

const listRunning = (records: readonly ProcessRecord[]): readonly number[] =>
  records.filter((record) => isLabProcessRunning(record, [])).map(({ pid }) => pid);

const readNetns = (pid: number): string | undefined =>
  attempt(() => readlinkSync(`/proc/${pid}/ns/net`));

async function removeLab(dir: string): Promise<void> {
  const { Lab } = await import('../../../src/lab/lab.ts');
  attempt(() => keepLabLogs(dir));
  // A node's data directory may be a mount point, which `down` cannot delete.
  await new Lab({ dir }).down().catch(() => {
    unmountBelow(dir);
    return new Lab({ dir }).down();
  });
}

async function removeEngine(dir: string): Promise<void> {
  const { LabEngine } = await import('../../../src/lab/engine.ts');
  unmountBelow(dir);
  await new LabEngine({ dir }).remove();
}

/** Tasks and data processes are designed to outlive their agent, and have environments of their own. */
async function removeHostTasks(dataDir: string): Promise<void> {
  const { endProxies } = await import('../../../src/data-process/processes.ts');
  const { silentLogger } = await import('../../../src/base/logger.ts');
  const { openHostRuntime } = await import('../../../src/runtime/index.ts');
  const { FILE_REMOVERS } = await import('../../../src/features/files.ts');
  const agentDirs = basename(dataDir) === 'host' ? [dirname(dataDir)] : [];
  for (const dir of agentDirs) await endProxies(dir);
  const runtime = await openHostRuntime({ dataDir, log: silentLogger });
  try {
    await Promise.all((await runtime.list()).map(({ id }) => runtime.remove(id)));
  } finally {
    await runtime.close();
  }
  for (const dir of agentDirs) for (const remove of FILE_REMOVERS) remove(dir);
}

async function removeNetns(path: string): Promise<void> {
  const ip = (verb: string) =>
    execFileSync('ip', ['netns', verb, basename(path)], { encoding: 'utf8' });
  await killAll(() => ip('pids').split('\n').filter(Boolean).map(Number));
  ip('delete');
}

async function killCgroup(cgroup: string): Promise<void> {
  await killAll(() => listCgroupPids(cgroup));
  await until('the cgroup is empty', KILL_TIMEOUT_MS, () => removeCgroup(cgroup));
}

/** @throws If a mount remains: deleting the directory would then delete the files behind a bind mount. */
function unmountBelow(dir: string): void {
  const listMounts = () =>
    readOrEmpty('/proc/self/mounts')
      .split('\n')
      .map((line) => line.split(' ')[1] ?? '')
      .map((path) =>
        path.replace(/\\([0-7]{3})/g, (_, octal) => String.fromCharCode(Number.parseInt(octal, 8))),
      )
      .filter((path) => `${path}/`.startsWith(`${dir}/`));
  for (const path of listMounts().reverse()) spawnSync('umount', ['--lazy', path]);
  if (listMounts().length > 0) throw new Error(`still mounted: ${listMounts().join(', ')}`);
}

function removeDirectory(dir: string): void {
  for (const device of attempt(() => readdirSync('/sys/block')) ?? [])
    if (readOrEmpty(`/sys/block/${device}/loop/backing_file`).startsWith(`${dir}/`))
      spawnSync('losetup', ['--detach', `/dev/${device}`]);
  unmountBelow(dir);
  rmSync(dir, { recursive: true, force: true, maxRetries: 10 });
}

// Recorded first: a descendant with its own environment cannot be found once its parent has exited.
const family = recordAll(withDescendants(listOwnedPids(ledger)));
// Processes in our network namespace drive the labs, and would restart what we remove. Engines run in other
// namespaces, and must stay alive to remove their containers.
await removeEach([ledger], () =>
  killAll(() => listOwnedPids(ledger).filter((pid) => readNetns(pid) === readNetns(process.pid))),
);
await removeEach([...findDirectoriesWith('lab.json'), ...findLinkedLabs()], removeLab);
await removeEach(listPaths('engine').filter(existsSync), removeEngine);
await removeEach([ledger], () =>
  killAll(() => [...withDescendants([...listOwnedPids(ledger), ...listRunning(family)])]),
);
await removeEach(findDirectoriesWith('tasks', 'trash'), removeHostTasks);
await removeEach([...new Set(listPaths('netns'))].filter(existsSync), removeNetns);
await removeEach(listPaths('cgroup'), killCgroup);
await removeEach([...listPaths('directory').filter(existsSync), ledger], removeDirectory);
await removeEach(['/run'], removeUnusedMounts);
