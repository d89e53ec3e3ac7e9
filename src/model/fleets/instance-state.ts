/** Derives the state of one site from the services, tasks and releases of its instance. */
import { runtimeOfImage } from '../host-image.ts';
import { hasReleaseFailed, type Release } from '../releases.ts';
import type { ServiceObject, TaskObject } from '../service-model.ts';
import { isSameSpec } from '../spec-changes.ts';
import { findStartFault } from '../start-faults.ts';
import type { NodeObject } from '../swarm-model.ts';
import { hasCause, isInterruption } from '../task-causes.ts';
import { isFailedState, isLive } from '../task-predicates.ts';
import { resolveUpdate } from '../update-config.ts';
import { type BehindReplica, isRolledBackAlone } from '../updates/behind.ts';
import { isSame } from '../updates/outdated.ts';
import { readUpdateState } from '../updates/verdict.ts';
import type { FleetSite, SiteState } from './fleet.ts';
import { findFleetRelease } from './releases.ts';

export type SiteNode = Omit<NodeObject, 'manager'>;

export interface TaskSource {
  tasksOfService(id: string): readonly TaskObject[];
  isUpToDate(service: ServiceObject, task: TaskObject): boolean;
  listBehind(serviceId: string): readonly BehindReplica[];
}

interface Instance {
  readonly nodes: readonly SiteNode[];
  readonly services: readonly ServiceObject[];
  readonly releases: readonly Release[];
}

interface ServiceState {
  readonly state: SiteState;
  readonly detail?: string;
  readonly awaitsNodes?: boolean;
}

type InstanceState = Pick<
  FleetSite,
  | 'state'
  | 'detail'
  | 'failure'
  | 'release'
  | 'nextRelease'
  | 'isModified'
  | 'awaitsNodes'
  | 'blockedServices'
  | 'crash'
  | 'servingSinceMs'
>;

/** A site has the first of these states that one of its services has. */
const PRECEDENCE: readonly SiteState[] = ['failed', 'degraded', 'updating', 'pending', 'offline'];

/** The managers call a task `orphaned` after a day without its node, although it may still run. */
const STARTED_STATES: ReadonlySet<string> = new Set(['running', 'complete', 'orphaned']);

export const canTakeTasks = (node: SiteNode): boolean =>
  node.state === 'ready' && node.spec.availability === 'active' && !findStartFault(node);

export const runsOnce = ({ job, spec }: ServiceObject) =>
  job !== undefined || 'shoal.stack.spec-hash' in spec.labels;

/** A rollback leaves out the services that run once, and scaling makes no release. */
const hasSpecs = ({ services: kept }: Release, services: readonly ServiceObject[]) =>
  services.every(
    (one) =>
      runsOnce(one) ||
      kept.some(({ spec }) => isSameSpec({ ...spec, mode: one.spec.mode }, one.spec)),
  );

/** When the failure actions have restored every service, an earlier release is in effect without a new entry. */
export function findReleaseInEffect(
  releases: readonly Release[],
  services: readonly ServiceObject[],
): Release | undefined {
  const newest = releases.at(-1);
  if (newest === undefined || !hasReleaseFailed(newest)) return newest;
  return releases.findLast((one) => !hasReleaseFailed(one) && hasSpecs(one, services)) ?? newest;
}

export function describeInstance(source: TaskSource, instance: Instance): InstanceState {
  const { nodes, services, releases } = instance;
  const newest = releases.at(-1);
  const current = findReleaseInEffect(releases, services);
  const hasReturned = current !== newest || current?.origin.kind === 'rollback';
  const states = services
    .filter((one) => !one.job?.schedule && !(hasReturned && runsOnce(one)))
    .map((one) => ({ name: one.spec.name, ...describeService(source, one, nodes) }));
  const blocked = states.flatMap(({ name, awaitsNodes }) => (awaitsNodes ? name : []));
  const worst = PRECEDENCE.flatMap((state) => states.filter((one) => one.state === state))[0];
  const numberOf = (one: Release | undefined) => one && findFleetRelease(releases, one);
  const failure = hasReturned && current === newest ? releases.at(-2) : newest;
  // A release that had succeeded, and was rolled back for a later failure, has its cause in the rollback.
  const reason =
    failure && hasReleaseFailed(failure)
      ? (failure.cause ?? failure.outcome)
      : hasReturned
        ? newest?.cause
        : undefined;
  const cause = failure && reason && `release ${numberOf(failure) ?? failure.number}: ${reason}`;
  const { state, detail } = chooseState(worst, nodes, cause, hasReturned);
  const crash = findCrash(source, services, current?.atMs ?? 0);
  const isBehind =
    state === 'pending' ||
    state === 'updating' ||
    (state === 'failed' && services.some(({ id }) => source.listBehind(id).length > 0));
  const running = isBehind ? findRunningRelease(source, instance, current) : current;
  const [release, next] = [numberOf(running), numberOf(current)];
  return {
    state,
    ...(detail !== undefined && { detail }),
    ...(release !== undefined && { release }),
    ...(next !== undefined && next !== release && { nextRelease: next }),
    ...(failure &&
      cause !== undefined && {
        failure: { release: numberOf(failure) ?? 0, atMs: failure.changedAtMs },
      }),
    isModified: release !== undefined && running?.origin.fleetRelease === undefined,
    awaitsNodes: !nodes.some(canTakeTasks) || blocked.length > 0,
    ...(blocked.length > 0 && { blockedServices: blocked }),
    ...(crash && { crash }),
    ...((state === 'serving' || state === 'rolled-back') && {
      servingSinceMs: findLastChangeMs(source, instance),
    }),
  };
}

function chooseState(
  worst: ServiceState | undefined,
  nodes: readonly SiteNode[],
  cause: string | undefined,
  hasReturned: boolean,
): ServiceState {
  if (nodes.length === 0) return { state: 'orphaned', detail: 'no node has this site' };
  if (
    cause !== undefined &&
    !hasReturned &&
    (worst?.state === 'failed' || worst?.state === 'degraded')
  )
    return { state: 'failed', detail: cause };
  const state =
    worst?.state ?? (nodes.some(({ state }) => state === 'ready') ? 'serving' : 'offline');
  if (state === 'serving' && cause !== undefined)
    return { state: hasReturned ? 'rolled-back' : state, detail: cause };
  const isInactive = nodes.every(
    ({ state, spec }) => state === 'ready' && spec.availability !== 'active',
  );
  if (isInactive && (state === 'pending' || state === 'offline'))
    return { state, detail: 'its nodes are paused or drained' };
  return { ...worst, state };
}

function describeService(
  source: TaskSource,
  service: ServiceObject,
  nodes: readonly SiteNode[],
): ServiceState {
  const { name } = service.spec;
  const behind = source.listBehind(service.id);
  const { finding, state: verdict } = service.updateStatus?.verdict ?? {};
  const evidence = `${name}: ${finding?.evidence}`;
  const alone = behind.find(isRolledBackAlone);
  if (alone) return { state: 'failed', detail: `${name} on ${alone.node}: ${alone.detail}` };
  const hasFailedDependency = finding?.cause === 'dependency' && finding.task !== undefined;
  if (verdict === 'paused' || hasFailedDependency) return { state: 'failed', detail: evidence };

  const replicas = countReplicas(source, service, nodes);
  const isShort = replicas.serving < replicas.wanted;
  if (replicas.isHeld || finding?.cause === 'site-held')
    return { state: 'pending', awaitsNodes: true };
  const isPending = behind.length > 0 || !replicas.hasStarted;
  const runtime = runtimeOfImage(service.spec.task.container.image);
  const isFit = (node: SiteNode) => canTakeTasks(node) && !findStartFault(node, runtime);
  if (!nodes.some(isFit)) {
    const [fault] = nodes.flatMap(
      (node) => (node.state === 'ready' && findStartFault(node, runtime)) || [],
    );
    if (fault && (isPending || isShort))
      return {
        state: isPending ? 'pending' : 'degraded',
        detail: fault.evidence,
        awaitsNodes: true,
      };
    return {
      state: isPending ? 'pending' : isShort || !replicas.isReachable ? 'offline' : 'serving',
    };
  }
  const isWorking =
    replicas.isStarting || behind.some(({ reason }) => ['preparing', 'switching'].includes(reason));
  const progress = `${name}: ${replicas.serving}/${replicas.wanted} running`;
  // Nothing has failed and nothing is starting, so the missing replicas are bound to the node that is away.
  if (isShort && !isWorking && !replicas.failure && !nodes.every(isFit) && !isGlobal(service))
    return {
      awaitsNodes: true,
      ...(isPending ? { state: 'pending' } : { state: 'degraded', detail: progress }),
    };
  const update = readUpdateState(service.updateStatus);
  if (update === 'updating' || update === 'rollback_started')
    return { state: 'updating', ...(verdict === 'held' && { detail: evidence }) };
  const error = replicas.failure ?? replicas.obstacle;
  if (isShort && error) return { state: 'degraded', detail: `${progress}: ${error}` };
  if (isShort || isWorking) return { state: 'updating' };
  return { state: behind.length > 0 ? 'pending' : 'serving' };
}

/** Counts only the tasks of the current spec. A global service is wanted on the online nodes that have its task. */
function countReplicas(source: TaskSource, service: ServiceObject, nodes: readonly SiteNode[]) {
  const online = new Set(nodes.flatMap(({ id, state }) => (state === 'ready' ? id : [])));
  const tasks = source
    .tasksOfService(service.id)
    .filter((one) => one.jobIteration === service.job?.iteration && source.isUpToDate(service, one))
    .sort((a, b) => b.createdAtMs - a.createdAtMs);
  const placed = tasks.filter((one) => isLive(one) && one.nodeId && online.has(one.nodeId));
  const running = placed.filter(({ status }) => status.state === 'running');
  const complete = mayComplete(service)
    ? tasks.filter(({ status }) => status.state === 'complete')
    : [];
  const count = (some: readonly TaskObject[]) =>
    new Set(some.map((one) => one.slot || one.nodeId)).size;
  const wanted = isGlobal(service) ? count([...placed, ...complete]) || 1 : countWanted(service);
  return {
    wanted,
    serving: count([...running, ...complete]),
    isReachable: online.size > 0,
    isHeld: tasks.some((one) => isLive(one) && hasCause(one.status, 'siteHeld')),
    isStarting: running.length < placed.length,
    hasStarted: wanted === 0 || tasks.some(({ status }) => STARTED_STATES.has(status.state)),
    failure: tasks.find(({ status }) => isFailedState(status.state))?.status.error,
    obstacle: tasks.find((one) => isLive(one) && one.status.error)?.status.error,
  };
}

const isGlobal = ({ spec: { mode } }: ServiceObject) =>
  mode.kind === 'global' || mode.kind === 'global-job';

const mayComplete = ({ job, spec }: ServiceObject) =>
  job !== undefined || (spec.task.restart?.condition ?? 'any') !== 'any';

function countWanted({ spec: { mode } }: ServiceObject): number {
  if (mode.kind === 'replicated') return mode.replicas;
  return mode.kind === 'replicated-job' ? mode.totalCompletions : 0;
}

/** Returns the release that the site's outdated tasks came from, or `undefined` if the site has never run a task. */
function findRunningRelease(
  source: TaskSource,
  { services, releases }: Instance,
  current: Release | undefined,
): Release | undefined {
  const running = services
    .filter((one) => !runsOnce(one))
    .flatMap(({ id }) => source.tasksOfService(id))
    .filter(({ status }) => status.state === 'running' || status.state === 'orphaned');
  if (running.length === 0) return undefined;
  const countTasks = (release: Release) =>
    running.filter((task) =>
      release.services.some(
        ({ spec }) => spec.name === task.serviceName && isSame(spec.task, task.spec),
      ),
    ).length;
  // An interrupted release still has the specs of its predecessor, so it would match their tasks.
  const earlier = releases.filter(
    (one) =>
      one.number < (current?.number ?? 0) &&
      !hasReleaseFailed(one) &&
      one.outcome !== 'interrupted',
  );
  const [best] = earlier
    .map((release) => ({ release, count: countTasks(release) }))
    .sort((a, b) => b.count - a.count || b.release.number - a.release.number);
  return best?.count ? best.release : earlier.length === 0 ? undefined : current;
}

function findCrash(
  source: TaskSource,
  services: readonly ServiceObject[],
  sinceMs: number,
): FleetSite['crash'] {
  const crashes = services
    .filter((one) => !runsOnce(one))
    .flatMap((service) =>
      source.tasksOfService(service.id).flatMap((task) => {
        const { status, createdAtMs, runningAtMs = Infinity, endedAtMs = status.atMs } = task;
        const isLate = () => endedAtMs - runningAtMs >= resolveUpdate(service.spec).monitorMs;
        const hasCrashed =
          status.state === 'failed' && createdAtMs >= sinceMs && !isInterruption(status);
        if (!hasCrashed || !isLate() || !source.isUpToDate(service, task)) return [];
        return { atMs: endedAtMs, text: `${service.spec.name}: ${status.error}` };
      }),
    );
  return crashes.sort((a, b) => b.atMs - a.atMs)[0];
}

function findLastChangeMs(source: TaskSource, { services, releases }: Instance): number {
  return services
    .filter(({ job }) => job === undefined)
    .flatMap(({ id }) => source.tasksOfService(id))
    .filter(isLive)
    .reduce(
      (latest, { status }) => Math.max(latest, status.atMs),
      releases.at(-1)?.changedAtMs ?? 0,
    );
}
