/** These rules judge the tasks of services. A start, a rolling update and a single restart are normal. */
import { groupBy } from '../../../../base/collections.js';
import { readDevices } from '../../../../model/devices.js';
import {
  firstDelayMs,
  nextAttemptAtMs,
  RESTART_DELAY_MS,
} from '../../../../model/restart-delay.js';
import { isTerminal, monitorMsOf, type TaskObject } from '../../../../model/service-model.js';
import { findCauses, type ObstacleCode, readUnplaced } from '../../../../model/task-reasons.js';
import type { ServiceOverview } from '../wire/overview.js';
import type { ServiceFacts } from './facts.js';
import {
  type Condition,
  exactly,
  isAway,
  type Rule,
  type RuleContext,
  type RuleResult,
  type Since,
  SWARM,
} from './rule.js';
import { adviseOnTask } from './task-advice.js';
import { byName, counted, formatSpan, listNodes, listWords, shellName } from './words.js';

/** A task may wait this long for a node, for the pull and the first health check, and after one failure. */
const DURATION_MS_MIN = { placement: 5000, start: 300_000, restart: 30_000 };
/** Failures that are further apart than this and the restart delay are not one series. */
const SERIES_GAP_MS = 600_000;
/** A task ends a series of failures when it has run twice as long as its predecessors, and at least this long. */
const PROVEN_MS_MIN = 10_000;
const SKEW_MS_MAX = 60_000;
const ROLLBACK_SHOWN_MS = 3_600_000;
const ERROR_CHARS_MAX = 400;

/** A slot has the tasks of one replica, or those of a global service on one node, newest first. */
type Slot = readonly [TaskObject, ...TaskObject[]];

const endOf = ({ endedAtMs, status }: TaskObject) => endedAtMs ?? status.atMs;
const lifeOf = (task: TaskObject) => endOf(task) - (task.runningAtMs ?? endOf(task));
const isJobTask = ({ jobIteration }: TaskObject) => jobIteration !== undefined;

/** The tasks of a job are meant to become `complete`. */
const isWanted = ({ desiredState, status }: TaskObject) =>
  !isTerminal(status.state) && (!isTerminal(desiredState) || desiredState === 'complete');

/** A task that exits with 0 has failed too if it is meant to run for ever. */
function hasFailed(task: TaskObject): boolean {
  const { state } = task.status;
  if (state !== 'complete') return state === 'failed' || state === 'rejected';
  return !isJobTask(task) && (task.spec.restart?.condition ?? 'any') === 'any';
}

function slotsOf({ tasks, stored }: ServiceFacts): Slot[] {
  const iteration = stored?.job?.iteration;
  const current = tasks
    .filter(({ desiredState }) => desiredState !== 'remove')
    .filter(({ jobIteration }) => iteration === undefined || jobIteration === iteration)
    .sort((a, b) => b.createdAtMs - a.createdAtMs);
  return [...groupBy(current, ({ slot, nodeId }) => slot || nodeId).values()];
}

function isOnLostNode({ nodeById }: RuleContext, { nodeId }: TaskObject): boolean {
  return nodeById.get(nodeId ?? '')?.state === 'down';
}

const isServing = (context: RuleContext, task: TaskObject) =>
  task.status.state === 'running' && !isOnLostNode(context, task);

function describeEnd(context: RuleContext, { status }: TaskObject): string {
  if (status.state === 'complete') return 'it exited with 0';
  return quote(context, status.error ?? status.message);
}

const quote = (context: RuleContext, error: string) =>
  context.quote(error).slice(0, ERROR_CHARS_MAX);

/** Returns the unbroken series of failures at the end of a slot's history, newest first. */
function failuresOf(service: ServiceFacts, slot: Slot): TaskObject[] {
  const ended = slot.filter(({ status }) => isTerminal(status.state));
  const end = ended.findIndex((task) => !hasFailed(task) || !service.isCurrent(task));
  return end < 0 ? ended : ended.slice(0, end);
}

const gapOf = ({ spec }: TaskObject) => SERIES_GAP_MS + firstDelayMs(spec.restart);

function isCrashing({ atMs }: RuleContext, service: ServiceFacts, slot: Slot): boolean {
  const [last, before] = failuresOf(service, slot);
  if (last === undefined || before === undefined || endOf(last) - endOf(before) > gapOf(last))
    return false;
  const next = slot.find(isWanted);
  // The leader needs a moment to replace a task. If it does not, the service is short of tasks.
  if (next === undefined) return atMs - endOf(last) < DURATION_MS_MIN.placement;
  if (!service.isCurrent(next)) return false;
  const provenMs = Math.max(PROVEN_MS_MIN, 2 * Math.max(lifeOf(last), lifeOf(before)));
  return next.status.state !== 'running' || atMs - (next.runningAtMs ?? atMs) < provenMs;
}

/** The store keeps only the last few tasks of a slot, so the start of a long series is in the record of failures. */
function findSeriesStart(
  context: RuleContext,
  { name }: ServiceFacts,
  failures: TaskObject[],
): Since {
  const ends = failures.map(endOf).sort((a, b) => a - b);
  const steps = ends.slice(1).map((endMs, i) => endMs - (ends[i] as number));
  const gapMs = steps.reduce((a, b) => Math.max(a, 3 * b), 6 * RESTART_DELAY_MS);
  const recorded = context.taskFailures.get(name) ?? [];
  let sinceMs = ends[0] ?? context.atMs;
  for (const atMs of recorded.toReversed())
    if (atMs < sinceMs && sinceMs - atMs <= gapMs) sinceMs = atMs;
  const isRecorded = recorded.length > 0 && sinceMs - context.recordedFromMs > gapMs;
  return { sinceMs, isFirstSeen: !isRecorded };
}

const about = ({ id, name }: ServiceFacts) =>
  ({
    object: { kind: 'service', name },
    explains: [`service ${id}`],
  }) satisfies Partial<RuleResult>;

/** A worker knows only its own tasks, so it cannot tell an outage. */
const judgeLoss = ({ stored }: ServiceFacts, working: number) =>
  working === 0 && stored !== undefined && stored.job === undefined ? 'failure' : 'warning';

const nodesOf = ({ nodeById }: RuleContext, tasks: readonly TaskObject[]) => [
  ...new Set(tasks.flatMap(({ nodeId = '' }) => nodeById.get(nodeId) ?? [])),
];

function adviseOnFailure({ name, stored }: ServiceFacts, task: TaskObject): string {
  const look = adviseOnTask(name, task);
  const isUpdating = ['updating', 'paused'].includes(stored?.updateStatus?.state ?? '');
  const advice = isUpdating ? `${look}; 'shoal service rollback ${name}' undoes the update` : look;
  return stored === undefined ? `on a manager, ${advice}` : advice;
}

/** The problem is a note until a service needs a node, and then takes the severity of that effect. */
export const noActiveNode: Rule = ({ scope, nodes }) => {
  if (scope !== 'swarm' || nodes.some(({ availability }) => availability === 'active')) return [];
  const sorted = nodes.toSorted(byName);
  const node = sorted.find(({ state }) => state === 'ready') ?? sorted[0];
  if (node === undefined) return [];
  return [
    {
      object: SWARM,
      severity: 'note',
      summary: 'no node is active: all are drained or paused, and take no new tasks',
      remedy: `run 'shoal node update --availability active ${shellName(node)}', and the same for each node that is to run tasks`,
      explains: ['placement'],
    },
  ];
};

export const crashingTasks: Rule = (context) =>
  context.services.flatMap((service): RuleResult[] => {
    const slots = slotsOf(service);
    const crashing = new Set(slots.filter((slot) => isCrashing(context, service, slot)));
    const failures = [...crashing].flatMap((slot) => failuresOf(service, slot));
    if (failures.length === 0) return [];
    const last = failures.reduce((a, b) => (endOf(b) > endOf(a) ? b : a));
    // During a start-first update the old task serves while its successors fail.
    const working = slots.filter((slot) =>
      slot.some(
        (task) => isServing(context, task) && !(crashing.has(slot) && service.isCurrent(task)),
      ),
    ).length;
    const nodes = nodesOf(context, failures);
    const attemptsMs = [...crashing].flatMap(([newest]) => nextAttemptAtMs(newest) ?? []);
    const waitMs = attemptsMs.reduce((a, b) => Math.min(a, b), Infinity) - context.atMs;
    const next = waitMs > 0 && waitMs < Infinity ? `; next attempt in ${formatSpan(waitMs)}` : '';
    return [
      {
        ...about(service),
        severity: judgeLoss(service, working),
        summary:
          last.status.state === 'complete'
            ? `the tasks of ${service.name} keep exiting with 0, and are restarted`
            : `the tasks of ${service.name} keep failing: ${describeEnd(context, last)}`,
        evidence: [
          `${working} of ${counted(Math.max(service.desired, slots.length), 'task')} work; the last one ended ${formatSpan(context.atMs - endOf(last))} ago on ${listNodes(nodesOf(context, [last]))}${next}`,
        ],
        remedy: adviseOnFailure(service, last),
        nodes,
        since: findSeriesStart(context, service, failures),
        causes: findCauses(last.status.error).includes('engineAway') ? ['engine'] : [],
      },
    ];
  });

interface Gap {
  readonly reason: string;
  readonly remedy: string;
  readonly sinceMs: number;
  readonly causes: readonly Condition[];
}

/** A global service has no task on a drained node, and a job's run has its own rules. */
function isStoppedForGood({ stored }: ServiceFacts, { status, spec }: TaskObject): boolean {
  const { condition, maxAttempts = 0 } = spec.restart ?? {};
  const isLimited = condition === 'none' || maxAttempts > 0;
  return stored?.spec.mode.kind === 'replicated' && status.state === 'shutdown' && isLimited;
}

/** Explains why a slot has no running task, unless that is normal. */
function findGap(context: RuleContext, service: ServiceFacts, slot: Slot): Gap | undefined {
  const { name } = service;
  const next = slot.find(isWanted);
  const [failed] = failuresOf(service, slot);
  const lost = nodesOf(
    context,
    slot.filter(({ status }) => !isTerminal(status.state)),
  ).filter((node) => node.state === 'down' || isAway(node));
  const causes = lost.map(({ id }): Condition => `node ${id}`);
  const ran = slot.find((task) => task.runningAtMs !== undefined && isTerminal(task.status.state));
  const isGivenUp = next === undefined && isStoppedForGood(service, slot[0]);
  const previous = isGivenUp ? slot[0] : slot[1] === ran ? ran : undefined;
  // An update may fill a slot long after its last task was stopped.
  const emptyMs = failed
    ? endOf(failed)
    : Math.max(slot[0].createdAtMs, previous ? endOf(previous) : 0);
  const sinceMs = lost[0]?.awaySinceMs ?? emptyMs;
  const after = (durationMsMin: number, reason: string, remedy: string, more: Condition[] = []) =>
    context.atMs - sinceMs < durationMsMin
      ? undefined
      : { reason, remedy, sinceMs, causes: [...causes, ...more] };
  const look = `run 'shoal service ps --no-trunc ${name}'`;

  if (next === undefined) {
    const retry = `'shoal service update --force ${name}' tries again`;
    const giveUp = (end: string, advice: string) =>
      after(
        DURATION_MS_MIN.placement,
        `the last one ${end}, and the restart policy starts no other`,
        `${advice}; ${retry}`,
        ['quorum'],
      );
    if (failed !== undefined)
      return giveUp(`failed (${describeEnd(context, failed)})`, adviseOnFailure(service, failed));
    if (!isGivenUp) return undefined;
    return readDevices(slot[0].spec).names.length > 0
      ? giveUp('was stopped, as for the loss of a device', 'check that its device is plugged in')
      : giveUp('was stopped', look);
  }
  const { state, error, health } = next.status;
  const obstacles = readNoNode(next);
  if (obstacles !== undefined)
    return after(
      DURATION_MS_MIN.placement,
      quote(context, error ?? ''),
      adviseOnPlacement(context, service, obstacles),
      obstacles.includes('noEngine') ? ['placement', 'engine'] : ['placement'],
    );
  if (lost.length > 0 && next.nodeId === lost[0]?.id)
    return after(0, `${listNodes(lost)} is away`, `start or reconnect ${listNodes(lost)}`);
  if (error !== undefined)
    return after(DURATION_MS_MIN.restart, quote(context, error), look, ['quorum']);
  if (failed !== undefined)
    return after(
      DURATION_MS_MIN.restart,
      `the last one failed (${describeEnd(context, failed)})`,
      adviseOnFailure(service, failed),
      ['quorum'],
    );
  const waits = health === 'starting' ? 'waits for its first health check' : `is still ${state}`;
  return after(DURATION_MS_MIN.start, `a task ${waits}`, look, ['quorum']);
}

/** Returns the obstacles of a task for which the scheduler finds no node. */
function readNoNode({ status }: TaskObject): ObstacleCode[] | undefined {
  const unplaced = readUnplaced(status.error);
  return unplaced?.code === 'noNode' ? unplaced.obstacles.map(({ code }) => code) : undefined;
}

function adviseOnPlacement(
  { isPublic }: RuleContext,
  service: ServiceFacts,
  obstacles: ObstacleCode[],
) {
  const { name, stored, blockingConstraints } = service;
  const update = 'shoal service update';
  const has = (...codes: ObstacleCode[]) => codes.some((code) => obstacles.includes(code));
  if (has('units'))
    return "run fewer tasks with GPUs, or let them share one: name it in the container label shoal.devices, or under 'devices' in a compose file, in the place of the reservation";
  if (has('device'))
    return `plug the device in, or install its CDI file, and the task starts by itself; 'shoal service inspect ${name}' has its name in the labels of the container`;
  if (has('labelLevel', 'imageLevel')) return 'upgrade Shoal on the nodes';
  if (has('constraints')) {
    const first = blockingConstraints?.()[0] ?? stored?.spec.task.placement?.constraints?.[0] ?? '';
    // Inside double quotes an interactive shell expands each `!` that no `=` follows.
    const isShown = !isPublic && /^\w(?:[\w.= -]|!=){0,200}$/.test(first);
    return `give a node what the constraints ask for, or run '${update} --constraint-rm ${isShown ? `"${first}"` : 'CONSTRAINT'} ${name}'`;
  }
  if (has('resources'))
    return `add a node, or reserve less with '${update} --reserve-cpu 0 --reserve-memory 0 ${name}'`;
  if (has('noEngine')) return 'install Docker or podman on a node';
  if (has('maxReplicas', 'hostPort'))
    return `add a node, or run fewer tasks with 'shoal service scale ${name}=N'`;
  return "add a node, or make one available: 'shoal node ls' shows those that are down or drained";
}

export const missingTasks: Rule = (context) =>
  context.services.flatMap((service): RuleResult[] => {
    const { id, name, stored, desired } = service;
    if (stored === undefined || stored.job?.schedule?.isRunning === false) return [];
    const slots = slotsOf(service);
    if (stored.spec.mode.kind === 'global' && !slots.some(isMeantToRun))
      return context.atMs - stored.updatedAtMs < DURATION_MS_MIN.placement
        ? []
        : [noNode(context, service)];
    const empty = slots.filter((slot) => !slot.some((task) => isServing(context, task)));
    const running = slots.length - empty.length;
    if (stored.spec.mode.kind === 'replicated' && running >= desired) return [];
    const gaps = empty
      .filter((slot) => !isCrashing(context, service, slot))
      .flatMap((slot) => findGap(context, service, slot) ?? [])
      .sort((a, b) => a.sinceMs - b.sinceMs);
    const [first] = gaps;
    if (first === undefined) return findShortage(context, service, slots);
    const wanted = Math.max(desired, running + gaps.length);
    return [
      {
        ...about(service),
        severity: judgeLoss(service, running),
        summary: `${name} runs ${running} of ${counted(wanted, 'task')}: ${first.reason}`,
        evidence: [...new Set(gaps.map(({ reason }) => reason))].slice(1),
        remedy: first.remedy,
        since: exactly(first.sinceMs),
        causes: [`service ${id}`, ...first.causes],
      },
    ];
  });

/** Names a replicated service that stays below its replicas for a reason that no other rule knows. */
function findShortage(
  context: RuleContext,
  service: ServiceFacts,
  slots: readonly Slot[],
): RuleResult[] {
  const { id, name, stored, desired } = service;
  if (stored?.spec.mode.kind !== 'replicated' || context.findCause([`service ${id}`])) return [];
  const empty = slots.filter((slot) => !slot.some((task) => isServing(context, task)));
  const short = empty.filter(([last]) => last.status.state !== 'complete' || hasFailed(last));
  const starts = short.map((slot) => {
    const ran = slot.find((task) => task.runningAtMs !== undefined);
    // The report of a task on a lost node says nothing about when it stopped serving.
    if (ran && !isTerminal(ran.status.state)) return slot[0].createdAtMs;
    return ran ? endOf(ran) : (slot.at(-1) ?? slot[0]).createdAtMs;
  });
  if (slots.length < desired) starts.push(stored.updatedAtMs);
  if (starts.length === 0) return [];
  const sinceMs = Math.max(
    stored.updatedAtMs,
    starts.reduce((a, b) => Math.min(a, b)),
  );
  // Times from a clock that was ahead say nothing, so the first sighting counts.
  const isDated = sinceMs - context.atMs < SKEW_MS_MAX;
  if (isDated && context.atMs - sinceMs < DURATION_MS_MIN.start) return [];
  const running = slots.length - empty.length;
  const error = short[0]?.[0].status.error;
  return [
    {
      ...about(service),
      severity: judgeLoss(service, running),
      summary: `${name} runs ${running} of ${counted(desired, 'task')}${error ? `: ${quote(context, error)}` : ''}`,
      remedy: `run 'shoal service ps --no-trunc ${name}', and read the leader's log; 'shoal service update --force ${name}' starts new tasks`,
      since: isDated ? exactly(sinceMs) : undefined,
      durationMsMin: DURATION_MS_MIN.start,
      causes: ['quorum'],
    },
  ];
}

/** Earlier failures in a slot do not count: its last task may have been stopped since, with its node or its device. */
const isMeantToRun = (slot: Slot) =>
  slot.some(isWanted) || hasFailed(slot[0]) || slot[0].status.state === 'complete';

function noNode(context: RuleContext, service: ServiceFacts): RuleResult {
  const isConstrained =
    context.nodes.some(
      ({ state, availability }) => state === 'ready' && availability === 'active',
    ) && (service.stored?.spec.task.placement?.constraints?.length ?? 0) > 0;
  const away = nodesOf(context, service.tasks).filter(isAway);
  const devices = service.stored ? readDevices(service.stored.spec.task).names : [];
  if (devices.length > 0)
    return {
      ...about(service),
      summary: `${service.name} runs no task: no suitable node has ${context.isPublic ? 'its devices' : listWords(devices)}`,
      remedy: adviseOnPlacement(context, service, ['device']),
      causes: ['placement', ...away.map(({ id }) => `node ${id}` as const)],
    };
  return {
    ...about(service),
    summary: `${service.name} runs no task: ${isConstrained ? 'no active node satisfies its constraints' : 'no node is available'}`,
    remedy: adviseOnPlacement(context, service, isConstrained ? ['constraints'] : []),
    causes: ['placement', ...away.map(({ id }) => `node ${id}` as const)],
  };
}

export const pausedUpdates: Rule = (context) =>
  context.services.flatMap((service): RuleResult[] => {
    const { id, name, stored } = service;
    const { state, message = '' } = stored?.updateStatus ?? {};
    if (state === 'updating') return findStuckUpdate(context, service);
    if (stored === undefined || (state !== 'paused' && state !== 'rollback_paused')) return [];
    const undo = state === 'paused' ? `run 'shoal service rollback ${name}', or ` : '';
    return [
      {
        object: { kind: 'service', name },
        summary: `the ${state === 'paused' ? 'update' : 'rollback'} of ${name} is paused`,
        evidence: [quote(context, message)],
        remedy: `${undo}correct the service and update it again; 'shoal service ps --no-trunc ${name}' shows the failed task`,
        // The pause was the last change of the service, because any update resumes.
        since: exactly(stored.updatedAtMs),
        causes: [`service ${id}`],
      },
    ];
  });

/** A start-first update whose new task finds no node waits for ever, while the old tasks serve. */
function findStuckUpdate(context: RuleContext, service: ServiceFacts): RuleResult[] {
  const { id, name, tasks } = service;
  const task = tasks.find((one) => isWanted(one) && readNoNode(one));
  if (task === undefined) return [];
  const { error = '' } = task.status;
  return [
    {
      object: { kind: 'service', name },
      summary: `the update of ${name} waits: ${quote(context, error)}`,
      remedy: `run 'shoal service rollback ${name}', or ${adviseOnPlacement(context, service, readNoNode(task) ?? [])}`,
      since: exactly(task.createdAtMs),
      durationMsMin: DURATION_MS_MIN.start,
      causes: [`service ${id}`, 'placement'],
    },
  ];
}

/** A rollback that a user has asked for keeps the other spec, and an automatic one does not. */
const isRolledBack = ({ stored }: ServiceFacts) =>
  stored?.updateStatus?.state === 'rollback_completed' && stored.previousSpec === undefined;

export const rolledBackUpdates: Rule = (context) =>
  context.services.filter(isRolledBack).flatMap((service): RuleResult[] => {
    const { name, stored, tasks } = service;
    const { startedAtMs = 0, completedAtMs = 0 } = stored?.updateStatus ?? {};
    if (context.atMs - completedAtMs > ROLLBACK_SHOWN_MS) return [];
    const failed = tasks.find(
      (task) => hasFailed(task) && !service.isCurrent(task) && endOf(task) >= startedAtMs,
    );
    return [
      {
        object: { kind: 'service', name },
        summary: `the update of ${name} failed, and was rolled back`,
        evidence: failed ? [`a new task failed: ${describeEnd(context, failed)}`] : [],
        remedy: `correct the update and repeat it; 'shoal service ps --no-trunc ${name}' shows the failed task`,
        since: exactly(completedAtMs),
      },
    ];
  });

/** Says how far a service has come, where the count of its running tasks does not. */
export function describeProgress(
  service: ServiceFacts,
  atMs: number,
): Pick<ServiceOverview, 'completed' | 'job' | 'isRolledBack' | 'isMonitored'> {
  const { stored, tasks, completed = 0 } = service;
  const slots = slotsOf(service);
  const mode = stored?.spec.mode;
  const ended = slots.filter((slot) => !slot.some(isWanted)).map(([last]) => last);
  if (mode?.kind === 'replicated-job' || mode?.kind === 'global-job') {
    const total = mode.kind === 'global-job' ? slots.length : mode.totalCompletions;
    const { isRunning, failedRuns = 0 } = stored?.job?.schedule ?? {};
    if (isRunning === false)
      return { completed, job: { state: failedRuns > 0 ? 'failed' : 'scheduled', total } };
    const isGivenUp =
      ended.length === slots.length &&
      ended.some(hasFailed) &&
      ended.every((task) => atMs - endOf(task) >= DURATION_MS_MIN.placement);
    const state = completed >= total ? 'complete' : isGivenUp ? 'failed' : 'running';
    return { completed, job: { state, total } };
  }
  const running = tasks.filter((task) => task.status.state === 'running' && !isJobTask(task));
  const monitorMs = monitorMsOf(stored?.spec.update);
  const isNew = ({ runningAtMs, status }: TaskObject) =>
    atMs - (runningAtMs ?? status.atMs) < monitorMs;
  // The leader needs a moment to begin an update, and to create the tasks of a global service.
  const isChanging =
    stored !== undefined &&
    atMs - stored.updatedAtMs < DURATION_MS_MIN.placement &&
    (running.some((task) => !service.isCurrent(task)) ||
      (mode?.kind === 'global' && running.length === 0));
  const done = ended.filter(
    (task) => task.status.state === 'complete' && !hasFailed(task) && !isJobTask(task),
  );
  return {
    ...(done.length > 0 && { completed: done.length }),
    ...(isRolledBack(service) && { isRolledBack: true }),
    ...((isChanging || running.some(isNew)) && { isMonitored: true }),
  };
}

export const unhealthyTasks: Rule = (context) => {
  const failing = new Set(context.nodes.flatMap(({ report }) => report?.failingTasks ?? []));
  return context.services.flatMap((service): RuleResult[] => {
    const { id, name, tasks } = service;
    const running = tasks.filter((task) => isWanted(task) && isServing(context, task));
    const sick = running.filter(
      (task) => failing.has(task.id) || task.status.health === 'unhealthy',
    );
    if (sick.length === 0) return [];
    const nodes = nodesOf(context, sick);
    const setting = sick.some((task) => failing.has(task.id))
      ? `the labels shoal.check in 'shoal service inspect ${name}' with what the program serves, and correct them with --label-add`
      : `the health check in 'shoal service inspect ${name}' with what the program does, and correct it with --health-cmd`;
    return [
      {
        ...about(service),
        severity: judgeLoss(service, running.length - sick.length),
        summary: `the check of ${name} fails for ${sick.length} of ${counted(running.length, 'task')}, on ${listNodes(nodes)}`,
        remedy: `compare ${setting}; 'shoal service update --force ${name}' replaces the tasks`,
        nodes,
        causes: [`service ${id}`],
      },
    ];
  });
};
