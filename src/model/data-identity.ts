/**
 * A pinned replica's data has an identity (ADR 54). The proof is a mark beside the volume's files, and the pin has a
 * claim that the mark must satisfy.
 */
import type { Parsed } from '../base/parsed.ts';
import type * as schemas from './data-schemas.ts';
import type { NodeId } from './swarm-model.ts';

export type VolumeRuntime = TaskClaim['runtime'];
/** Two copies with the same id have a common history. Of these the one with the higher numbers is the newer. */
export type DataVersion = Parsed<typeof schemas.versionSchema>;
export type DataMark = Parsed<typeof schemas.markSchema>;
/** What a replica requires of one volume. Without `version` and `isOpen` the volume only has to exist. */
export type DataClaim = Omit<TaskClaim, 'replaces'>;
export type TaskClaim = TaskClaims['volumes'][number];
/** The store copies these from a pin into its tasks, so that their node can check them without a manager. */
export type TaskClaims = Parsed<typeof schemas.taskClaimsSchema>;
/** What a node reports about the data of a task. */
export type TaskData = Parsed<typeof schemas.taskDataSchema>;
export type ImageVolume = NonNullable<TaskData['imageVolumes']>[number];
export type MountDisk = Parsed<typeof schemas.mountDiskSchema>;
export type DataWait = NonNullable<TaskData['wait']>;

export interface PinClaim extends Omit<DataClaim, 'runtime'> {
  /** Unknown if the service was removed before its data was identified. */
  readonly runtime?: VolumeRuntime;
  /** The replica last ran with the volume at this path. */
  readonly target?: string;
  /** The copies on which the replica ran before. The leader marks each as superseded when its node answers. */
  readonly former?: readonly { readonly nodeId: NodeId; readonly id?: string }[];
}

/** What a node has under a volume's name. `unreadable`: the agent cannot see the volume's folder. */
export interface DataCopy {
  readonly mark?: DataMark | 'damaged' | 'unreadable' | undefined;
  readonly isEmpty: boolean;
}

export const compareVersions = (a: DataVersion, b: DataVersion) =>
  a.generation - b.generation || a.starts - b.starts;

export const toVersion = ({ id, generation, starts }: DataVersion) => ({ id, generation, starts });

export const readMark = (copy: DataCopy | undefined) =>
  typeof copy?.mark === 'object' ? copy.mark : undefined;

/** Returns why a replica must not start on a copy. `undefined` stands for a volume that does not exist. */
export function checkDataCopy(claim: TaskClaim, copy: DataCopy | undefined): DataWait | undefined {
  const { name: volume, version, isOpen, replaces } = claim;
  if (replaces !== undefined) return { reason: 'swapped', volume, other: replaces };
  if (copy === undefined) return isOpen ? undefined : { reason: 'missing', volume };
  if (copy.mark === 'unreadable') return undefined;
  if (copy.mark === 'damaged') return { reason: 'damaged', volume };
  const { mark, isEmpty } = copy;
  if (mark?.superseded !== undefined && mark.superseded.generation > claim.generation)
    return { reason: 'superseded', volume, other: mark.superseded.hostname };
  if (isOpen) return undefined;
  if (version !== undefined && mark?.id !== version.id)
    return { reason: isEmpty ? 'emptied' : 'foreign', volume };
  if (mark?.hasFiles && isEmpty) return { reason: 'emptied', volume };
  return mark && version && compareVersions(mark, version) < 0
    ? { reason: 'older', volume }
    : undefined;
}

/**
 * Returns the version that a task writes into the mark of a copy that `checkDataCopy` has passed, or on which it runs.
 *
 * @param isCounted The mark has this task's start already.
 */
export function stampVersion(
  { generation, version }: DataClaim,
  mark: DataVersion | undefined,
  newId: string,
  isCounted: boolean,
): DataVersion {
  const base = mark ?? version ?? { id: newId, generation, starts: 0 };
  return {
    id: base.id,
    generation: Math.max(base.generation, generation),
    starts: base.starts + (isCounted ? 0 : 1),
  };
}

/** Returns a clause such as `volume data does not exist`. */
export function describeWait({ reason, volume, other }: DataWait): string {
  const subject = volume.startsWith('/') ? volume : `volume ${volume}`;
  const predicates: Record<DataWait['reason'], string> = {
    missing: 'does not exist',
    superseded: `is an old copy, since the replica has moved to ${other}`,
    emptied: 'is empty, and the replica had data in it',
    foreign: "has other data than the replica's",
    older: 'is older than what the replica has written',
    damaged: 'has a damaged record of its identity',
    swapped: `would take the place of volume ${other}, which has the replica's data`,
    writer: `is also written by ${other}`,
    restoring: 'is being replaced by a restore',
    unmounted: `was on the disk at ${other}, which is not mounted`,
    unknown: `cannot be checked (${other})`,
  };
  return `${subject} ${predicates[reason]}`;
}

export const toDiskWait = ({ source, disk }: MountDisk): DataWait => ({
  reason: 'unmounted',
  volume: source,
  other: disk,
});

export interface DataUse {
  readonly taskId: string;
  readonly service: string;
  readonly slot: number;
  readonly runtime: VolumeRuntime;
  readonly isPinned: boolean;
  readonly isJob: boolean;
  /** Its image and command. Absent with the label `shoal.volumes=pinned`, which tolerates no other program either. */
  readonly program?: string;
  /** A start-first update runs it beside this earlier task of its replica. */
  readonly overlaps?: string;
  /** The bind mounts that may hold lasting data. */
  readonly binds?: readonly { readonly source: string; readonly target: string }[];
  /** It can write to a named volume. */
  readonly hasVolumes?: true;
  /** The targets of the mounts in its spec. Absent unless the volumes of its image may have to be kept. */
  readonly declared?: readonly string[];
  /** The names of its writable volumes, and the paths of its writable bind mounts. */
  readonly writes: readonly string[];
  /** The paths and volumes whose shares, if they have any, must be present. Absent if the user has decided where it runs. */
  readonly shareable?: readonly string[];
  /** The services and containers that may write beside it. */
  readonly sharedWith: readonly string[];
  /** Absent unless the task is pinned. */
  readonly claims: readonly TaskClaim[] | undefined;
  readonly volumes: readonly { readonly name: string; readonly target: string }[];
  /**
   * The managers no longer know the task, as after the restore of a snapshot. Its service may then be only a namesake
   * of the one that `sharedWith` means, so other services wait until it has stopped.
   */
  readonly isWithdrawn?: true;
}

const isExclusive = ({ isPinned, program }: DataUse) => isPinned && program === undefined;
const findTarget = ({ volumes }: DataUse, volume: string) =>
  volumes.find(({ name }) => name === volume)?.target;

/**
 * Different programs often share a directory on purpose. The danger is a second copy of one server, as after a service
 * was renamed, which has the same program, or mounts the volume at the same path.
 */
function isConflict(use: DataUse, other: DataUse, source: string): boolean {
  const isPath = source.startsWith('/');
  if (!isPath && use.runtime !== other.runtime) return false;
  if (use.service === other.service) return true;
  if (isPath ? [use, other].every(isExclusive) : [use, other].some(isExclusive)) return true;
  if (use.isJob || other.isJob) return false;
  return (
    use.program === other.program ||
    (!isPath && findTarget(use, source) === findTarget(other, source))
  );
}

/** Returns the wait of a task that would write to a pinned replica's data beside another task. */
export function findOtherWriter(use: DataUse, others: readonly DataUse[]): DataWait | undefined {
  for (const other of others) {
    const overlaps = use.overlaps !== undefined || other.overlaps === use.taskId;
    const isSameReplica =
      use.service === other.service && use.slot === other.slot && use.isPinned && !overlaps;
    const isNamed =
      use.sharedWith.includes(other.service) || other.sharedWith.includes(use.service);
    const isShared =
      (use.service === other.service && !isSameReplica) ||
      (isNamed && !other.isWithdrawn) ||
      // The label on a job, such as a backup, says that it is meant to run on a service's data.
      (use.isJob !== other.isJob && (use.isJob ? use : other).isPinned);
    if (isShared || !(isSameReplica || (use.claims ?? other.claims))) continue;
    const volume = use.writes.find(
      (one) => other.writes.includes(one) && isConflict(use, other, one),
    );
    if (volume === undefined) continue;
    const name = other.slot > 0 ? `${other.service}.${other.slot}` : other.service;
    return { reason: 'writer', volume, other: `task ${name}`, sharer: other.service };
  }
  return undefined;
}
