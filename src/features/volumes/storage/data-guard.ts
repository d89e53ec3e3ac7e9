/**
 * Verifies a task's local volumes before it starts.
 *
 * Being on the right node does not prove that the data is right: a volume may have been deleted, restored from an old
 * disk, or moved elsewhere. So each volume has a "mark", a metadata file with its identity and version, and each task
 * of a pinned replica carries "claims", the versions that it requires. Comparing them needs no manager (ADR 54).
 *
 * There are three phases. `prepare` only checks. `start` checks again, and records the start in the mark. `adopt`
 * updates the mark of a task that is already running.
 *
 * Invariants:
 * - A mark is checked and updated under one lock.
 * - If listing or checking the volumes throws, the start is blocked. If only writing a mark fails, it proceeds.
 * - A running task is never blocked.
 */

import { stat } from 'node:fs/promises';
import type { Log } from '../../../agent/host/log.ts';
import { compareText } from '../../../base/collections.ts';
import { errorMessage } from '../../../base/error.ts';
import { newId } from '../../../base/io/ids.ts';
import { listPids } from '../../../base/io/processes.ts';
import { waitAtMost } from '../../../base/io/wait-at-most.ts';
import {
  type DataUse,
  type DataWait,
  describeWait,
  findOtherWriter,
  type ImageVolume,
  stampVersion,
  type TaskClaim,
  type TaskData,
} from '../../../model/data-identity.ts';
import { WAIT_CHARS_MAX } from '../../../model/data-schemas.ts';
import { CLAIMS_MAX } from '../../../model/data-values.ts';
import type { Share } from '../../../model/shared-storage.ts';
import type { TaskId } from '../../../model/swarm-model.ts';
import { writeReason } from '../../../model/task-reasons.ts';
import type { TemplateNode } from '../../../model/templates.ts';
import type { DataCheck } from '../../../runtime/index.ts';
import { examineBinds } from './bind-facts.ts';
import type { LocalVolumes } from './local-volumes.ts';
import { type Marks, readStoredMark, type StoredMark } from './marks.ts';
import type { MountDisks } from './mount-disks.ts';
import { resolveMount } from './resolve-mount.ts';
import type { StoredVolume } from './stores.ts';

/**
 * How often to check whether a volume in use has become empty or non-empty, and to record that in its metadata file.
 */
const WATCH_MS = 10_000;
/** Resolving a path blocks while its network filesystem hangs. */
const RECORD_MS_MAX = 2_000;

export interface DataGuardOptions {
  readonly volumes: Pick<LocalVolumes, 'listStored' | 'isImporting' | 'recordDisk' | 'marks'>;
  /** Without it, mounts that have no mark are not checked. */
  readonly disks?: Pick<MountDisks, 'listLost' | 'record'>;
  readonly shares?: {
    readonly value?: readonly Share[] | undefined;
    check(check: DataCheck): Promise<DataWait | undefined>;
  };
  readonly node: Pick<TemplateNode, 'id' | 'hostname'>;
  readonly log: Pick<Log, 'warn'>;
}

/** Keeps a task from starting if its volumes hold outdated data, or if another task or container is writing to them. */
export class DataGuard {
  readonly #options: DataGuardOptions;
  readonly #marks: Marks;
  /** The volume directories of each running task, by task id. Their metadata is refreshed periodically. */
  readonly #watched = new Map<string, Set<string>>();
  #timer: NodeJS.Timeout | undefined;

  constructor(options: DataGuardOptions) {
    this.#options = options;
    this.#marks = options.volumes.marks;
  }

  async check(check: DataCheck): Promise<{ readonly data: TaskData; readonly error?: string }> {
    const obstacle = (await this.#options.shares?.check(check)) ?? (await this.#checkDisks(check));
    const data = obstacle ? { wait: obstacle } : await this.#examine(check);
    if (data.wait === undefined) return { data };
    const cut = (text: string) => text.slice(0, WAIT_CHARS_MAX);
    const { volume, other } = data.wait;
    const wait = { ...data.wait, volume: cut(volume), ...(other && { other: cut(other) }) };
    const { hostname } = this.#options.node;
    return {
      data: { wait },
      error: writeReason('dataRefused', { node: hostname, why: describeWait(wait) }),
    };
  }

  /** When a task exits, records the time and whether each of its volumes is empty in their metadata files. */
  onEnded(id: TaskId): void {
    for (const folder of this.#watched.get(id) ?? []) void this.#refresh(folder, Date.now());
    this.#watched.delete(id);
    if (this.#watched.size === 0) this.close();
  }

  close(): void {
    clearInterval(this.#timer);
    this.#timer = undefined;
  }

  async #examine(check: DataCheck): Promise<TaskData> {
    const { use, phase, predecessor } = check;
    const binds = use.binds && (await examineBinds(use.binds, this.#options.shares?.value));
    const isTransient = (source: string) =>
      use.binds?.some((one) => one.source === source && binds?.transient.includes(one.target));
    const writes = use.writes.filter((source) => !use.program || !isTransient(source));
    const others = check.others.filter(({ taskId }) => taskId !== predecessor);
    const wait = phase === 'adopt' ? undefined : findOtherWriter({ ...use, writes }, others);
    const data = wait ? { wait } : await this.#checkVolumes(check);
    if (data.wait !== undefined) return data;
    const hasData = use.binds?.length !== binds?.transient.length || use.hasVolumes;
    const imageVolumes = phase !== 'prepare' && hasData ? await this.#listImageVolumes(use) : [];
    return { ...data, ...(binds && { binds }), ...(imageVolumes.length > 0 && { imageVolumes }) };
  }

  /** If the engine does not respond, the next task of the replica reports them. */
  async #listImageVolumes({ taskId, declared, runtime }: DataUse): Promise<ImageVolume[]> {
    if (declared === undefined) return [];
    const stored = await this.#options.volumes.listStored(runtime).catch(() => []);
    return stored
      .flatMap(({ name: source, unnamedIn = [] }) =>
        unnamedIn.flatMap((one) => (one.taskId === taskId ? { source, target: one.target } : [])),
      )
      .filter(({ target }) => !declared.includes(target) && target.length <= WAIT_CHARS_MAX)
      .sort((a, b) => compareText(a.target, b.target))
      .slice(0, CLAIMS_MAX);
  }

  /** Bind mounts and volumes with mount options have no mark, so only their disks are checked. */
  async #checkDisks({ use, phase }: DataCheck): Promise<DataWait | undefined> {
    const { disks, volumes, log } = this.#options;
    const sources = use.writes.filter((one) => !use.volumes.some(({ name }) => name === one));
    const [first] = sources;
    if (!disks || !use.isPinned || use.slot === 0 || first === undefined) return undefined;
    if (phase !== 'adopt')
      try {
        for (const source of sources) {
          const { wait } = await resolveMount({ marks: this.#marks, disks }, { source });
          if (wait !== undefined) return wait;
        }
      } catch (error) {
        return { reason: 'unknown', volume: first, other: errorMessage(error) };
      }
    if (phase === 'prepare') return undefined;
    const record = async () => {
      const isPath = (source: string) => source.startsWith('/');
      const stored = sources.every(isPath) ? [] : await volumes.listStored(use.runtime);
      for (const source of sources) {
        const path = isPath(source) ? source : stored.find(({ name }) => name === source)?.boundTo;
        if (path !== undefined) await disks.record(source, path);
      }
    };
    const warn = (error: unknown) =>
      log.warn({ output: errorMessage(error) }, 'disk of a mount not recorded');
    await waitAtMost(RECORD_MS_MAX, record().catch(warn));
    return undefined;
  }

  async #checkVolumes(check: DataCheck): Promise<TaskData> {
    const { use, phase } = check;
    const { runtime } = use;
    // `claims` lists the volume versions that the task requires. A task without claims accepts any version,
    // unless the volume is marked as moved to another node.
    const claims =
      use.claims ??
      use.volumes.map(({ name }) => ({ name, runtime, generation: 0, isOpen: true }) as const);
    const [first] = claims;
    // Only replicas pinned to a node have volumes to verify. Slot 0 means a global service, which is never pinned.
    if (!use.isPinned || use.slot === 0 || first === undefined) return {};
    const { volumes } = this.#options;
    const versions = [];
    try {
      const stored = await volumes.listStored(runtime);
      for (const claim of claims) {
        const volume = stored.find(({ name }) => name === claim.name);
        const result = await this.#marks.lock(volume?.folder ?? '', () =>
          this.#checkVolume(check, claim, volume),
        );
        if (result !== undefined && 'reason' in result) return { wait: result };
        if (result !== undefined) versions.push({ ...result, name: claim.name });
      }
    } catch (error) {
      const wait = {
        reason: 'unknown',
        volume: first.name,
        other: errorMessage(error),
      } as const;
      return phase === 'adopt' ? {} : { wait };
    }
    return versions.length === 0 ? {} : { versions };
  }

  async #checkVolume(check: DataCheck, claim: TaskClaim, volume: StoredVolume | undefined) {
    const { use, phase } = check;
    const copy = volume && (await this.#marks.read(volume));
    const old = copy && readStoredMark(copy);
    if (phase !== 'adopt') {
      const guards = { marks: this.#marks, disks: this.#options.disks };
      const resolved = await resolveMount(guards, { source: claim.name, volume, claim });
      const wait = resolved.wait ?? (await this.#findWriter(check, claim, volume, old));
      if (wait !== undefined) return wait;
    }
    if (phase === 'prepare' || use.claims === undefined) return undefined;
    if (volume === undefined || copy === undefined || copy.mark === 'unreadable') return undefined;
    const isCounted = phase === 'adopt' && old?.taskId === use.taskId;
    const version = stampVersion(claim, old, newId(), isCounted);
    const sharedWith =
      old === undefined && phase === 'adopt'
        ? listOutsiders(check, volume).map(({ name }) => name)
        : old?.sharedWith;
    const isSuperseded = (old?.superseded?.generation ?? 0) > version.generation;
    try {
      if (!isCounted || old?.generation !== version.generation)
        await this.#marks.write(volume.folder, {
          ...version,
          usedAtMs: Date.now(),
          hasFiles: !copy.isEmpty,
          taskId: use.taskId,
          nodeId: this.#options.node.id,
          sharedWith,
          superseded: isSuperseded ? old?.superseded : undefined,
        });
    } catch (error) {
      // Writing the volume's metadata failed, perhaps on a full disk. Start the task anyway: it may be what frees the
      // space.
      this.#warn(error);
      return undefined;
    }
    await this.#options.volumes.recordDisk(claim, volume.folder);
    this.#watch(use.taskId, volume.folder);
    return version;
  }

  async #findWriter(
    check: DataCheck,
    { name, runtime }: TaskClaim,
    volume: StoredVolume | undefined,
    mark: StoredMark | undefined,
  ): Promise<DataWait | undefined> {
    const { use, phase } = check;
    const wait = { reason: 'writer', volume: name } as const;
    if (this.#options.volumes.isImporting({ name, runtime }))
      return { ...wait, other: 'an import' };
    if (volume === undefined || use.claims === undefined || !use.writes.includes(name))
      return undefined;
    const allowed = [...use.sharedWith, ...(mark?.sharedWith ?? [])];
    const outsider = listOutsiders(check, volume).find(
      ({ name, service = name }) => !allowed.includes(name) && !allowed.includes(service),
    );
    if (outsider !== undefined)
      return { ...wait, other: `container ${outsider.name}`, sharer: outsider.name };
    // If the volume was last used under another node id, this agent's state has been reset since. Tasks that it ran as
    // plain host processes may have survived untracked, so search /proc for a process that has the volume mounted.
    const isInherited = mark?.nodeId !== undefined && mark.nodeId !== this.#options.node.id;
    if (runtime !== 'host' || phase !== 'prepare' || !isInherited) return undefined;
    const target = use.volumes.find((one) => one.name === name)?.target ?? '';
    const pid = await findProcess(volume.folder, target);
    return pid === undefined ? undefined : { ...wait, other: `process ${pid}` };
  }

  #watch(taskId: string, folder: string): void {
    this.#watched.getOrInsertComputed(taskId, () => new Set<string>()).add(folder);
    this.#timer ??= setInterval(() => {
      const folders = new Set([...this.#watched.values()].flatMap((own) => [...own]));
      for (const folder of folders) void this.#refresh(folder);
    }, WATCH_MS).unref();
  }

  #refresh(folder: string, usedAtMs?: number): Promise<void> {
    const refresh = async () => {
      const copy = await this.#marks.read({ folder, isForeign: false });
      const mark = readStoredMark(copy);
      // Update the volume's metadata file (`mark`) only if it names the task that last used the volume. Otherwise a
      // volume import or move has rewritten the file since, and we must not overwrite what it recorded.
      if (mark?.taskId === undefined) return;
      const hasFiles = !copy.isEmpty;
      if (hasFiles !== mark.hasFiles || usedAtMs !== undefined)
        await this.#marks.write(folder, { ...mark, hasFiles, usedAtMs: usedAtMs ?? mark.usedAtMs });
    };
    return this.#marks.lock(folder, refresh).catch((error) => this.#warn(error));
  }

  #warn(error: unknown): void {
    this.#options.log.warn({ output: errorMessage(error) }, 'mark of a volume not written');
  }
}

/** Lists containers that write to the volume, except this node's swarm tasks, which are checked separately. */
const listOutsiders = ({ use, others }: DataCheck, { containers }: StoredVolume) =>
  containers.filter(
    ({ isWriter, taskId }) => isWriter && ![use, ...others].some((one) => one.taskId === taskId),
  );

/** Returns the pid of a process that has the directory mounted at `target`, by comparing inodes through /proc. */
async function findProcess(folder: string, target: string): Promise<number | undefined> {
  const { dev, ino } = await stat(folder);
  for (const pid of listPids()) {
    const seen = await stat(`/proc/${pid}/root${target}`).catch(() => undefined);
    if (seen?.dev === dev && seen.ino === ino) return pid;
  }
  return undefined;
}
