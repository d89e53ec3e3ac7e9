/** On a manager: collects the evidence about the tasks with which a new task is compared. */

import { isDeepStrictEqual } from 'node:util';
import {
  type Evidence,
  PEERS_MAX,
  SAMPLED_PORTS_MAX,
  type TaskSample,
  type VipUsage,
  type Witness,
} from '../../model/readiness-evidence.ts';
import type { TaskObject } from '../../model/service-model.ts';
import { isSteady } from '../../model/task-predicates.ts';

export interface EvidenceSources {
  sample(task: TaskObject): Promise<TaskSample | undefined>;
  /** Returns what each node has counted. Absent if the evidence need not include it. */
  readonly vipUsage?: (() => Promise<readonly VipUsage[]>) | undefined;
}

/** @param all The tasks of the service. */
export async function gatherEvidence(
  task: TaskObject,
  all: readonly TaskObject[],
  sources: EvidenceSources,
): Promise<Evidence> {
  const isSameReplica = ({ slot, nodeId }: TaskObject) =>
    slot === task.slot && (slot !== 0 || nodeId === task.nodeId);
  const others = all
    .filter(({ id, runningAtMs }) => id !== task.id && runningAtMs !== undefined)
    .sort((a, b) => a.createdAtMs - b.createdAtMs);
  const earlier = others.filter(isSameReplica);
  // A task that has crashed is no reference, but one that was stopped for an update or a rollback is.
  // After a broken version, the new task is compared with the last one that served.
  const served = task.predecessor?.isBroken && earlier.findLast(({ status }) => !status.outage);
  const last = served ?? earlier.at(-1);
  const wasReplaced = task.predecessor !== undefined || last?.specVersion !== task.specVersion;
  const replaced = earlier.find(isSteady) ?? (wasReplaced ? last : undefined);
  // The active one among many standbys must be in the selection.
  const countPorts = ({ status: { serving } }: TaskObject) =>
    (serving?.tcp.length ?? 0) - (serving?.standbyPorts?.length ?? 0);
  const replicas = others
    .filter((one) => isSteady(one) && !isSameReplica(one))
    .sort((a, b) => countPorts(b) - countPorts(a))
    .slice(0, PEERS_MAX);
  const examine = async (other: TaskObject): Promise<Witness> => ({
    isRunning: isSteady(other),
    isSameVersion: isDeepStrictEqual(other.spec, task.spec),
    startupMs: other.status.serving?.startupMs,
    sample: await sources.sample(other),
  });
  const [previous, peers, usage] = await Promise.all([
    replaced && examine(replaced),
    Promise.all(replicas.map(examine)),
    sources.vipUsage?.(),
  ]);
  return { previous, peers, vipUsage: usage && mergeUsage(usage) };
}

function mergeUsage(all: readonly VipUsage[]): VipUsage {
  const merged = new Map<string, VipUsage['ports'][number]>();
  for (const use of all.flatMap(({ ports }) => ports)) {
    const key = `${use.port}/${use.protocol}`;
    if (!merged.get(key)?.isRecent) merged.set(key, use);
  }
  return { ports: [...merged.values()].slice(0, SAMPLED_PORTS_MAX) };
}
