/**
 * Decides whether a replaced spec becomes the rollback target (ADR 97).
 *
 * In Docker it always does, so any write after a bad update, even of a label, discards the version that worked. From
 * `VERDICT_LEVEL` on, the target stays if the replaced version has done worse than it. A version is a task spec with
 * its ports. Its standing is read from its tasks at each write and then stored, because the task history is short.
 */
import { entryOf } from '../../../base/collections.js';
import { IMPORT_PENDING_LABEL } from '../../../model/import-pin.js';
import { READINESS_LEVEL } from '../../../model/readiness.js';
import type {
  ServiceObject,
  ServiceSpec,
  TaskObject,
  TaskSpec,
} from '../../../model/service-model.js';
import { canonicalJson } from '../../../model/spec-changes.js';
import {
  DOCKER_UPDATE,
  hasHostName,
  hasRollbackTarget,
  resolveUpdate,
} from '../../../model/update-config.js';
import { type Standing, type Standings, VERDICT_LEVEL } from '../../../model/updates/verdict.js';
import type { CommandOf } from './decision.js';
import { clusterLevel } from './level.js';
import type { ReadonlyState } from './state.js';

const RANK: Record<Standing, number> = {
  failed: 0,
  unready: 0,
  degraded: 1,
  untried: 2,
  served: 2,
};
/** Closed ports or failing probes that last this long are intended, and must not preserve an ever older target. */
const DEGRADED_MS_MAX = 24 * 3_600_000;
/** A task that was created this soon after its service shows that the task history is complete. */
const FIRST_TASK_MS = 60_000;

export interface TargetChoice {
  readonly keepsPrevious: boolean;
  readonly standings?: Standings;
}

export const isSameVersion = (a: ServiceSpec, b: ServiceSpec | undefined): boolean =>
  canonicalJson(a.task) === canonicalJson(b?.task) &&
  canonicalJson(a.endpoint?.ports) === canonicalJson(b?.endpoint?.ports);

/** @param isRepeated The command has the stored spec, to run a job or to resume an update. */
export function chooseTarget(
  state: ReadonlyState,
  row: ServiceObject,
  { spec, atMs, dropsPrevious }: CommandOf<'service_update'>,
  isRepeated: boolean,
): TargetChoice {
  const isOvertaking = spec !== undefined && overtakes(state, row, spec);
  // An import rehearses with a temporary spec, and reads the real one back from the previous spec.
  if (clusterLevel(state) < VERDICT_LEVEL || row.job || IMPORT_PENDING_LABEL in row.spec.labels)
    return { keepsPrevious: isRepeated || isOvertaking };

  const replaced = findStanding(state, row, atMs);
  const { previous, degradedSinceMs = row.updatedAtMs } = row.standings ?? {};
  const isWorse =
    row.previousSpec !== undefined &&
    !isSameVersion(row.spec, row.previousSpec) &&
    RANK[replaced] < RANK[previous ?? 'untried'] &&
    (replaced !== 'degraded' || atMs - degradedSinceMs < DEGRADED_MS_MAX);
  const isSkipped = isWorse || (isOvertaking && hasRollbackTarget(row));
  const keepsPrevious = spec !== undefined && (isRepeated || isSkipped) && !dropsPrevious;

  const next = spec ?? row.previousSpec ?? row.spec;
  const isKept = isSameVersion(next, row.spec);
  // The tasks of a running update can still fail their monitor period.
  const settled =
    row.updateStatus?.state === 'updating' && replaced === 'served' ? undefined : replaced;
  const current = isKept ? settled : isSameVersion(next, row.previousSpec) ? previous : undefined;
  // A change of labels or replicas can always be undone, because that starts no other version.
  const target = keepsPrevious ? previous : isKept && replaced === 'failed' ? 'unready' : replaced;
  return {
    keepsPrevious,
    standings: {
      ...(current && { current }),
      ...(target && { previous: target }),
      ...(keepsPrevious && replaced === 'degraded' && { degradedSinceMs }),
    },
  };
}

/** Returns whether `spec` replaces one whose update is unfinished, which an automatic rollback must not restore. */
function overtakes(state: ReadonlyState, row: ServiceObject, spec: ServiceSpec): boolean {
  if (clusterLevel(state) < READINESS_LEVEL || row.isReturning || !row.previousSpec) return false;
  if (resolveUpdate(spec).failureAction !== 'rollback') return false;
  const update = row.updateStatus?.state;
  if (update !== undefined && update !== 'paused') return update === 'updating';
  // Each write clears the status, and the tasks of a paused update may have recovered.
  const running = state
    .pick('task', state.tasksOfService(row.id))
    .filter(({ status, desiredState }) => status.state === 'running' && desiredState === 'running');
  const container = canonicalJson(row.spec.task.container);
  if (running.length === 0) return update === 'paused';
  return running.some((task) => canonicalJson(task.spec.container) !== container);
}

function findStanding(state: ReadonlyState, row: ServiceObject, atMs: number): Standing {
  const { updateStatus: status, standings } = row;
  const known = standings?.current === 'untried' ? undefined : standings?.current;
  const tasks = listOwnTasks(state, row);
  if (known === 'served' || tasks.length === 0) return known ?? 'untried';

  const isServer = hasHostName(row.spec) || row.endpoint.ports.length > 0;
  const hasCrashed = ({ status: { state: end } }: TaskObject) =>
    end === 'failed' || end === 'rejected' || (end === 'complete' && isServer);
  const hasFailures = tasks.some((task) => hasCrashed(task) || task.ruling !== undefined);
  // In a crash loop, a task that has just started proves nothing.
  const provenMs = tasks.some(hasCrashed) ? DOCKER_UPDATE.monitorMs : -Infinity;
  const ran = tasks.filter(({ runningAtMs, endedAtMs = atMs, status: own }) =>
    own.state === 'complete' && !isServer
      ? true
      : runningAtMs !== undefined && endedAtMs - runningAtMs > provenMs,
  );
  if (ran.length > 0) return ran.every((task) => task.status.outage) ? 'degraded' : 'served';
  if (status?.state === 'completed' && status.verdict?.finding === undefined) return 'served';
  if (known === 'degraded') return known;
  const isOnRecord =
    known !== undefined ||
    status !== undefined ||
    tasks.some((task) => task.createdAtMs - row.createdAtMs < FIRST_TASK_MS);
  if (!isOnRecord) return 'untried';
  return hasFailures ? 'failed' : (known ?? 'unready');
}

/** A change of placement replaces only the tasks that violate it, so the others belong to the new version too. */
export function listOwnTasks(state: ReadonlyState, row: ServiceObject): TaskObject[] {
  const describe = ({ placement, ...rest }: TaskSpec, ports: unknown, withPlacement: boolean) =>
    canonicalJson({ ...rest, ports, ...(withPlacement && { placement }) });
  // The tasks of one spec version share their spec, so it is compared once.
  const matches = new Map<string, boolean>();
  return state.pick('task', state.tasksOfService(row.id)).filter((task) => {
    const isStopped = task.desiredState !== 'running';
    return entryOf(
      matches,
      `${task.specVersion} ${isStopped}`,
      () =>
        task.specVersion === row.specVersion ||
        describe(task.spec, task.ports, isStopped) ===
          describe(row.spec.task, row.endpoint.ports, isStopped),
    );
  });
}
