/** Looks at where a lab's tasks have written, to tell whether a step's faults can reach their data. */
import { constants, lstat, open, opendir, readFile, stat } from 'node:fs/promises';
import { basename } from 'node:path';
import { parseMounts } from '../base/mountinfo.ts';
import type { MountJson } from '../cli/client/docker-json.ts';
import type { ListedFault } from '../faults/wire/messages.ts';
import { isDiskFault } from '../faults/wire/syntax.ts';
import { holdsData, mayBeLog } from './core/data-files.ts';
import type { FaultRecord } from './core/recording.ts';
import {
  explainDataOffDisk,
  explainSharedData,
  listSharedMounts,
  listSplitData,
  type Storage,
  type StoringTask,
} from './core/storage-reach.ts';
import type { RunState } from './run-state.ts';
import { requestsDiskFault, type ScenarioStep } from './step-spec.ts';
import type { ScenarioTask } from './tasks.ts';

/** The search of one mount gives up after this many entries, or changed files. */
const ENTRIES_MAX = 20_000;
const FILES_MAX = 200;
const SAMPLE_BYTES = 32 << 10;
/** Interpreters and tools write to these in a mount of source code. */
const CACHES = ['__pycache__', 'node_modules', '.git', '.cache'];

const ignore = () => undefined;

async function readEnds(path: string, size: number): Promise<string> {
  // The task may have replaced the file with a link or a pipe meanwhile.
  await using file = await open(
    path,
    constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK,
  );
  const ends: string[] = [];
  for (const position of new Set([0, Math.max(0, size - SAMPLE_BYTES)])) {
    const { buffer, bytesRead } = await file.read(Buffer.alloc(SAMPLE_BYTES), { position });
    ends.push(buffer.toString('latin1', 0, bytesRead));
  }
  return ends.join('\n');
}

/** Follows no symbolic link, and stays on one filesystem. @param name The directory's name for the user. */
async function findData(
  root: string,
  name: string,
  { sinceMs, hasValue }: Writing,
): Promise<Pick<Storage, 'hasData' | 'isDoubtful'>> {
  let found = { hasData: false, isDoubtful: false };
  const device = (await stat(root).catch(ignore))?.dev;
  const directories = [root];
  let [entries, files] = [0, 0];
  for (const directory of directories)
    for await (const entry of (await opendir(directory).catch(ignore)) ?? []) {
      if (++entries > ENTRIES_MAX || files > FILES_MAX) return found;
      const path = `${directory}/${entry.name}`;
      const stats = await lstat(path).catch(ignore);
      if (stats?.isDirectory() && stats.dev === device && !CACHES.includes(entry.name))
        directories.push(path);
      if (!stats?.isFile() || stats.mtimeMs < sinceMs) continue;
      files++;
      const sample = await readEnds(path, stats.size).catch(() => '');
      const file = { path: name + path.slice(root.length), sample };
      if (!holdsData(file, hasValue)) continue;
      found = { hasData: true, isDoubtful: mayBeLog(file) };
      if (!found.isDoubtful) return found;
    }
  return found;
}

/** @param isOfDisk Disk faults also reach anonymous volumes, but a power failure replaces them with their container. */
function kindOf({ Type, Source, VolumeOptions }: MountJson, isOfDisk: boolean): Storage['kind'] {
  const { type, device } = VolumeOptions?.DriverConfig?.Options ?? {};
  if (Type === 'tmpfs' || type === 'tmpfs') return 'tmpfs';
  if (Type === 'bind' || device) return 'bind';
  return Source || isOfDisk ? 'volume' : 'layer';
}

/** Returns the directories that the task's spec does not name: its container's layer, and its image's volumes. */
async function listImplicit({ pid, mounts }: ScenarioTask) {
  const table = parseMounts((await readFile(`/proc/${pid}/mountinfo`, 'utf8').catch(ignore)) ?? '');
  const own = parseMounts(await readFile('/proc/self/mountinfo', 'utf8'));
  // A `host` task has the machine's mounts.
  const added = table.filter(
    ({ device, root }) => !own.some((one) => one.device === device && one.root === root),
  );
  const root = added.find(({ target }) => target === '/');
  const upper = root?.superOptions.find((option) => option.startsWith('upperdir='));
  return {
    // An overlay's upper directory has only the changed files, and so is much quicker to search.
    layer: root && (upper?.slice('upperdir='.length) ?? `/proc/${pid}/root/.`),
    volumes: added
      .filter(({ root }) => /\/[0-9a-f]{64}\/_data$/.test(root))
      .filter(({ target }) => !mounts.some(({ Target }) => Target === target))
      .map(({ target }) => ({ Type: 'volume', Target: target }) as MountJson),
  };
}

async function inspect(
  task: ScenarioTask,
  context: StorageContext,
  isOfDisk: boolean,
): Promise<Storage[]> {
  const { layer, volumes } = await listImplicit(task);
  const places = [...task.mounts, ...volumes]
    .filter(({ ReadOnly }) => !ReadOnly)
    .map((mount) => ({
      kind: kindOf(mount, isOfDisk),
      target: mount.Target ?? '',
      path: `/proc/${task.pid}/root${mount.Target}`,
    }));
  if (layer !== undefined) places.push({ kind: 'layer', target: '/', path: layer });
  const storage: Storage[] = [];
  for (const { kind, target, path } of places) {
    const stats = await stat(path).catch(ignore);
    // The task may just have ended. Its volume then gets the benefit of the doubt.
    if (stats === undefined && kind === 'volume')
      storage.push({ kind, target, identity: '', hasData: true });
    // A single file is configuration, or a socket.
    if (!stats?.isDirectory()) continue;
    const { deployedAtMs, writing = { sinceMs: deployedAtMs } } = context;
    // A database may not have flushed the warm-up's writes yet, so the files that it began with count in a volume.
    const sinceMs = kind === 'volume' ? deployedAtMs : writing.sinceMs;
    const found = await findData(path, basename(target), { ...writing, sinceMs }).catch(() => ({
      hasData: false,
    }));
    storage.push({ kind, target, identity: `${stats.dev}:${stats.ino}`, ...found });
  }
  return storage;
}

interface Writing {
  /** When the first write started, by the wall clock. */
  readonly sinceMs: number;
  readonly hasValue?: (text: string) => boolean;
}

export interface StorageContext {
  /** By the wall clock. */
  readonly deployedAtMs: number;
  /** Present once the scenario's `writes` have started. */
  writing?: Writing;
  /** The scenario has `writes` or asserts `safe`. The result of any other may not depend on stored data. */
  readonly checksData: boolean;
  /** Returns the services that form one cluster with a service. */
  clusterOf(target: string): readonly string[];
  /** Returns the tasks in which the scenario's writes and reads run. */
  listAddressed(): readonly ScenarioTask[];
}

/** @param hit The names of the tasks on the fault's first side. */
export type ExplainUnreached = (
  fault: ListedFault,
  hit: readonly string[],
) => Pick<FaultRecord, 'unreachedStorage' | 'hasBindMount'>;

/** Warns of shared mounts. Call this before the step's faults, which may kill the tasks. */
export async function surveyStorage(
  {
    storage,
    state,
  }: { readonly storage?: StorageContext | undefined; readonly state: Pick<RunState, 'warnings'> },
  { faults, unsynced }: Pick<ScenarioStep, 'faults' | 'unsynced'>,
  running: readonly ScenarioTask[],
): Promise<ExplainUnreached> {
  if (storage === undefined || faults.length === 0) return () => ({});
  const addressed = storage.listAddressed().map(({ name }) => name);
  const bindsWritable = ({ mounts }: ScenarioTask) =>
    mounts.some((mount) => !mount.ReadOnly && kindOf(mount, false) === 'bind');
  const isRelevant = (task: ScenarioTask) =>
    unsynced || faults.some(requestsDiskFault) || bindsWritable(task);
  const tasks: StoringTask[] = await Promise.all(
    running.filter(isRelevant).map(async (task) => ({
      name: task.name,
      nodeId: task.nodeId,
      cluster: [...storage.clusterOf(task.services[0] ?? '')].sort().join(),
      isHit: false,
      isAddressed: addressed.includes(task.name),
      storage: await inspect(task, storage, !unsynced),
    })),
  );
  for (const warning of listSharedMounts(tasks)) state.warnings.add(warning);
  return (fault, hit) => {
    const sided = tasks.map((task) => ({ ...task, isHit: hit.includes(task.name) }));
    const needsVolume = isDiskFault(fault);
    for (const warning of needsVolume ? listSplitData(sided) : []) state.warnings.add(warning);
    const isPowerFailure = unsynced && fault.effect.kind === 'reboot';
    const hasBindMount =
      isPowerFailure && running.some((task) => hit.includes(task.name) && bindsWritable(task));
    const mounts = hasBindMount ? { hasBindMount } : {};
    if (!needsVolume && !storage.checksData) return mounts;
    const isOfDisks = needsVolume || isPowerFailure;
    const unreachedStorage =
      (isOfDisks && explainDataOffDisk(sided, needsVolume)) || explainSharedData(sided);
    return unreachedStorage ? { ...mounts, unreachedStorage } : mounts;
  };
}
