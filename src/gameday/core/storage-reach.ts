/** Decides whether a fault can reach the storage in which the application keeps its data. */

export interface Storage {
  /** `layer`: the container's own files, with its anonymous volumes. */
  readonly kind: 'volume' | 'bind' | 'tmpfs' | 'layer';
  /** The path in the task. */
  readonly target: string;
  /** Equal for all mounts of one directory. */
  readonly identity: string;
  /** The application has stored data in it during the run. */
  readonly hasData: boolean;
  /** That data is only in text files that are named like logs. */
  readonly isDoubtful?: boolean;
}

export interface StoringTask {
  readonly name: string;
  readonly nodeId: string;
  /** Equal for the replicas of a service, and for the services of a cluster. */
  readonly cluster: string;
  /** It is on the first side of the fault. */
  readonly isHit: boolean;
  /** The scenario's writes or reads run in it. */
  readonly isAddressed: boolean;
  /** Its writable directories. */
  readonly storage: readonly Storage[];
}

const REMEDY = 'keep the data in a named volume';

const describe = ({ kind, target }: Storage) =>
  kind === 'layer'
    ? "its container's own files"
    : `the ${kind === 'bind' ? 'bind mount' : kind} ${target}`;

/** A task that has data in a volume is taken to keep only copies or temporary files anywhere else. */
function listDataOutsideVolumes({ storage }: StoringTask): Storage[] {
  const holding = storage.filter(({ hasData }) => hasData);
  const certain = holding.filter(
    ({ kind, isDoubtful }) => !isDoubtful && (kind === 'volume' || kind === 'bind'),
  );
  const best = certain.length > 0 ? certain : holding;
  return best.some(({ kind }) => kind === 'volume') ? [] : best;
}

/** Returns a warning for each bind mount that has data beside a volume, because either may be the one that matters. */
export const listSplitData = (tasks: readonly StoringTask[]): string[] =>
  tasks
    .filter((task) => task.isHit && listDataOutsideVolumes(task).length === 0)
    .flatMap(({ name, storage }) =>
      storage
        .filter(({ kind, hasData, isDoubtful }) => kind === 'bind' && hasData && !isDoubtful)
        .map(
          (mount) => `${name} also has data in ${describe(mount)}, which disk faults do not reach`,
        ),
    );

const listSharers = (task: StoringTask, mount: Storage, tasks: readonly StoringTask[]) =>
  tasks.filter(
    ({ cluster, nodeId, storage }) =>
      mount.kind === 'bind' &&
      cluster === task.cluster &&
      nodeId !== task.nodeId &&
      storage.some(({ identity }) => identity === mount.identity),
  );

/** Returns a warning for each directory that replicas share only because the lab's nodes are on one machine. */
export function listSharedMounts(tasks: readonly StoringTask[]): string[] {
  const warnings = new Map<string, string>();
  for (const task of tasks)
    for (const mount of task.storage) {
      const key = `${task.cluster} ${mount.identity}`;
      const [other] = warnings.has(key) ? [] : listSharers(task, mount, tasks);
      if (other !== undefined)
        warnings.set(
          key,
          `${task.name} and ${other.name} share ${describe(mount)}, but on real hosts each would have its own: use a named volume, or mount it read-only`,
        );
    }
  return [...warnings.values()];
}

/** Returns why a fault does not separate the replicas that it hits from the others, if that is so. */
export function explainSharedData(tasks: readonly StoringTask[]): string | undefined {
  for (const task of tasks.filter(({ isHit }) => isHit))
    for (const mount of listDataOutsideVolumes(task)) {
      const other = listSharers(task, mount, tasks).find(({ isHit }) => !isHit);
      if (other !== undefined)
        return `${task.name} still shared ${describe(mount)} with ${other.name}, because a lab's nodes are on one machine: ${REMEDY}`;
    }
  return undefined;
}

/**
 * Returns why a power failure or a disk fault does not reach the data of the tasks that it hits, if that is so.
 * Any program writes temporary files, so a tmpfs or a layer counts only in a task that the scenario writes to or reads.
 *
 * @param needsVolume The fault does nothing else, unlike a power failure, which also ends the tasks.
 */
export function explainDataOffDisk(
  tasks: readonly StoringTask[],
  needsVolume: boolean,
): string | undefined {
  const hit = tasks.filter(({ isHit }) => isHit);
  const lacksVolume =
    needsVolume && !hit.some(({ storage }) => storage.some(({ kind }) => kind === 'volume'));
  for (const task of hit)
    for (const mount of listDataOutsideVolumes(task))
      if (mount.kind === 'bind' || task.isAddressed || lacksVolume)
        return `${task.name} keeps its data in ${describe(mount)}, which this fault does not reach: ${REMEDY}`;
  if (hit.length === 0 || !lacksVolume) return undefined;
  return `none of its tasks has a named volume, and it reaches no other storage: ${REMEDY}`;
}
