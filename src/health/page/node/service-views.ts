import { decodeEndpointRecord } from '../../../dataplane/overlay/index.ts';
import { isHashLabel } from '../../../model/labels.ts';
import {
  isTerminal,
  NAMESPACE_LABEL,
  type ServiceEntry,
  type TaskObject,
} from '../../../model/service-model.ts';
import { awaitsSwitch, isWanted } from '../../../model/task-predicates.ts';
import { isImageProgress, readReason, writeReason } from '../../../model/task-reasons.ts';
import { describeBehind } from '../../../model/updates/behind.ts';
import { isSuspended } from '../../../model/updates/switchover.ts';
import { formatSpan, type ServiceOverview } from '../../problems/index.ts';
import type { Block, Cell } from '../index.ts';
import {
  facts,
  flowsLink,
  heading,
  nodeLink,
  noteBlock,
  reasonFor,
  type Sources,
  serviceLink,
  shareCell,
  sortByName,
  stackLink,
  stateCell,
  table,
  titledTable,
  valueFor,
} from './blocks.ts';
import { portBlocks, routeBlocks } from './network-views.ts';
import { problemBlocks, problemCell, problemsByService } from './problem-blocks.ts';

const WORKER_NOTE = noteBlock(
  "A worker knows only its own tasks. A manager's page shows all, also those that wait for a node.",
);

type Task = Pick<
  TaskObject,
  'id' | 'slot' | 'nodeId' | 'desiredState' | 'status' | 'startsAtMs' | 'switchover'
>;

/** Why a task that should run does not yet; empty for other tasks. @param siblings Tasks of its service. */
export function waitReason(task: Task, siblings: readonly Task[], nowMs: number): string {
  const { state, error, message, health } = task.status;
  if (state === 'running' || isTerminal(state) || !isWanted(task)) return '';
  if (error) return error;
  if (readReason('heldDown', message)) return message;
  if (isSuspended(task.status))
    return 'stopped for its successor, and resumes if that is rolled back';
  if (state === 'preparing' && isImageProgress(message)) return message;
  if (state === 'ready' && awaitsSwitch(task)) return 'prepared, and waits for its turn';
  if (task.desiredState === 'ready' && !awaitsSwitch(task)) {
    const [previous] = siblings
      .filter(
        ({ id, slot, nodeId }) =>
          id !== task.id && slot === task.slot && (slot > 0 || nodeId === task.nodeId),
      )
      .sort(
        (a, b) =>
          Number(isTerminal(a.status.state)) - Number(isTerminal(b.status.state)) ||
          b.status.atMs - a.status.atMs,
      );
    if (previous && !isTerminal(previous.status.state))
      return 'waits for the previous task to stop';
    const cause = previous?.status.error
      ? `; the previous task failed: ${previous.status.error}`
      : '';
    return `restarts in ${formatSpan((task.startsAtMs ?? nowMs) - nowMs)}${cause}`;
  }
  if (state === 'assigned') return 'its node has not accepted it yet';
  if (state === 'preparing') return 'its node prepares the image, files and networks';
  return health === 'starting' ? 'waits for its first successful health check' : message;
}

/** Returns a service's tasks, with errors and messages as the client may see them. */
export function tasksOf(
  sources: Sources,
  id: string,
  isShown = (_: TaskObject) => true,
): readonly TaskObject[] {
  return knownTasks(sources, id)
    .filter(isShown)
    .map((task) => {
      const { message, error } = task.status;
      const texts = {
        message: reasonFor(sources, message),
        ...(error !== undefined && { error: reasonFor(sources, error) }),
      };
      return { ...task, status: { ...task.status, ...texts } };
    });
}

function knownTasks({ swarm }: Sources, id: string): readonly TaskObject[] {
  if (swarm.manager !== undefined) return swarm.manager.tasksOfService(id);
  const own = swarm.assignments.tasks.filter(({ serviceId }) => serviceId === id);
  return own.map((task) => ({
    ...task,
    status: swarm.tasks?.worker.status(task.id) ?? task.status,
  }));
}

function countCell({ running, desired, completed }: ServiceOverview): Cell {
  return completed === undefined
    ? shareCell(running, desired)
    : `${running} running, ${completed} complete`;
}

function updateCell({ update, behind = [] }: ServiceOverview): Cell {
  if (behind.length === 0) return stateCell(update);
  return { text: [update, describeBehind(behind)].filter(Boolean).join(', '), tone: 'warning' };
}

function behindBlocks(sources: Sources, id: string): Block[] {
  const rows = (sources.swarm.manager?.listBehind(id) ?? []).map(
    ({ node, nodeId, slot, reason, detail = '' }): Cell[] => [
      nodeLink(nodeId, node),
      slot > 0 ? String(slot) : '',
      reason.replace('-', ' '),
      reasonFor(sources, detail),
    ],
  );
  return titledTable('Outdated replicas', table(['Node', 'Replica', 'Reason', 'Detail'], rows));
}

function imageOf(sources: Sources, id: string): string {
  const spec =
    sources.swarm.manager?.service(id)?.spec.task ?? knownTasks(sources, id).at(-1)?.spec;
  return spec?.container.image.replace(/@.*/, '') ?? '';
}

/** @param siblings These tasks of its service are searched for its predecessor. */
export function taskCells(
  { nameOf, nowMs, excluded }: Sources,
  service: string,
  task: TaskObject,
  siblings: readonly TaskObject[],
) {
  const { state, health = 'none', atMs, error = '' } = task.status;
  const shownHealth = excluded.get(task.id) ?? (health === 'none' ? '' : health);
  return {
    label: `${service}.${task.slot || nameOf(task.nodeId)}`,
    // Docker's `ready` means prepared but not started. Nodes and ports use the word for what works.
    state: stateCell(
      isSuspended(task.status) ? 'suspended' : state === 'ready' ? 'waiting' : state,
    ),
    health: state === 'running' ? stateCell(shownHealth) : '',
    age: formatSpan(nowMs - atMs),
    reason: waitReason(task, siblings, nowMs) || error,
  };
}

const formatPort = ({ publishedPort, targetPort, protocol }: ServiceEntry['ports'][number]) =>
  `${publishedPort || '*'}:${targetPort}/${protocol}`;

const portsOf = (entry: ServiceEntry | undefined) => entry?.sitePorts ?? entry?.ports ?? [];

export const tasksTitle = ({ swarm }: Sources) => (swarm.manager ? 'Tasks' : 'Tasks here');

export const servicesView = (sources: Sources) => serviceTable(sources, sources.overview.services);

export function serviceTable(sources: Sources, services: readonly ServiceOverview[]): Block[] {
  const { assignments, manager } = sources.swarm;
  const entries = new Map<string, ServiceEntry>(assignments.services.map((one) => [one.id, one]));
  const problems = problemsByService(sources.overview);
  const rows = services.map((service): Cell[] => [
    serviceLink(service.id, service.name),
    countCell(service),
    service.mode ?? '',
    imageOf(sources, service.id),
    portsOf(entries.get(service.id)).map(formatPort).join(', '),
    updateCell(service),
    problemCell(problems.get(service.name)),
  ]);
  const header = ['Service', tasksTitle(sources), 'Mode', 'Image', 'Ports', 'Update', 'Problem'];
  return [table(header, sortByName(rows), 'No services.'), ...(manager ? [] : [WORKER_NOTE])];
}

const hasLog = ({ status }: TaskObject) =>
  ['starting', 'running', 'complete', 'failed', 'shutdown'].includes(status.state);

/** Shows the end of a task's log, to a client that may read logs. */
async function logBlocks(sources: Sources, service: string, task?: TaskObject): Promise<Block[]> {
  const { logOf, nameOf } = sources;
  if (task === undefined) return [];
  const { label, age } = taskCells(sources, service, task, []);
  if (logOf === undefined) return [noteBlock(`'shoal ui' shows the last log lines of ${label}.`)];
  const lines = await logOf(task);
  if (lines instanceof Error)
    return [noteBlock(`The log of ${label} cannot be read: ${lines.message}`)];
  const { state } = task.status;
  const unit = `${state} on ${nameOf(task.nodeId)} ${isTerminal(state) ? `${age} ago` : `for ${age}`}`;
  if (lines.length === 0) return [noteBlock(`The log of ${label} is empty (${unit}).`)];
  return [{ kind: 'log', title: `Last log lines of ${label}`, unit, lines }];
}

/** Shows the end of the log of the task that failed last. */
export function failureLogBlocks(sources: Sources, { id, name }: ServiceOverview) {
  const [task] = knownTasks(sources, id)
    .filter(({ status }) => status.state === 'failed')
    .sort((a, b) => b.status.atMs - a.status.atMs);
  return logBlocks(sources, name, task);
}

/**
 * Commands, environment and mounts are not listed: they often contain passwords.
 *
 * @param taskId The log of this task is shown, in place of those of the last failed task and of a running one.
 */
export async function serviceView(
  sources: Sources,
  service: ServiceOverview,
  taskId?: string,
): Promise<Block[]> {
  const { swarm, nameOf, overview } = sources;
  const stored = swarm.manager?.service(service.id);
  const entry = swarm.assignments.services.find(({ id }) => id === service.id);
  const { virtualIps = [], labels = {} } = entry ?? {};
  const ports = portsOf(entry);
  const constraints = stored?.spec.task.placement?.constraints ?? [];
  const problems = problemsByService(overview).get(service.name) ?? [];
  const tasks = tasksOf(sources, service.id);
  const rowOf = (task: TaskObject): Cell[] => {
    const { label, state, health, age, reason } = taskCells(sources, service.name, task, tasks);
    const networks = task.status.state === 'running' ? task.networks : [];
    return [
      label,
      task.id.slice(0, 12),
      task.nodeId === undefined ? '' : nodeLink(task.nodeId, nameOf(task.nodeId)),
      state,
      health,
      isTerminal(task.status.state) ? `${age} ago` : age,
      networks.flatMap(({ addresses }) => addresses).join(', '),
      reason,
      sources.logOf && hasLog(task) ? serviceLink(`${service.id}/${task.id}`, 'log') : '',
    ];
  };
  const header = ['Task', 'Id', 'Node', 'State', 'Health', 'For', 'Addresses', 'Reason', 'Log'];
  const ended = tasks
    .filter(({ status }) => isTerminal(status.state))
    .sort((a, b) => b.status.atMs - a.status.atMs);
  // A viewer with a login gets the same page as an admin.
  const labelRows = Object.entries(labels)
    .filter(([key]) => !isHashLabel(key))
    .map(([key, value]) => [key, valueFor(sources, value)]);
  const stack = labels[NAMESPACE_LABEL];
  const chosen = tasks.find(({ id }) => id === taskId);
  const running = tasks.find(({ status }) => status.state === 'running');
  const logs = await Promise.all([
    chosen ? [] : failureLogBlocks(sources, service),
    logBlocks(sources, service.name, chosen ?? running),
  ]);
  return [
    facts([
      ['Stack', stack ? stackLink(stack) : ''],
      ['Tasks', countCell(service)],
      ['Mode', service.mode ?? ''],
      ['Image', imageOf(sources, service.id)],
      ['Virtual IPs', virtualIps.flatMap(({ address }) => address ?? []).join(', ')],
      ['Constraints', valueFor(sources, constraints.join(', '))],
      [
        'Update',
        reasonFor(
          sources,
          service.update === 'completed'
            ? writeReason('updated')
            : (stored?.updateStatus?.message ?? ''),
        ),
      ],
      ['Flows', flowsLink('services', service.name, 'Who talks to whom')],
    ]),
    ...problemBlocks(sources, (problem) => problems.includes(problem)),
    ...routeBlocks(sources, [service]),
    ...behindBlocks(sources, service.id),
    ...logs.flat(),
    heading('Tasks'),
    table(header, sortByName(tasks.filter(({ status }) => !isTerminal(status.state)).map(rowOf))),
    ...(swarm.manager ? [] : [WORKER_NOTE]),
    ...(ports.length === 0 ? [] : [heading('Ports'), ...portBlocks(sources, service.name)]),
    heading('Ended tasks'),
    table(header.with(header.indexOf('For'), 'Ended'), ended.map(rowOf)),
    heading('Labels'),
    table(['Label', 'Value'], sortByName(labelRows)),
  ];
}

/** Ids of tasks that fail their active check, by endpoint record; empty for other records. */
const failingTasks = new WeakMap<Uint8Array, string>();

/** Why running tasks get no flows from this node, by their ids. It knows only the networks that it has endpoints on. */
export function excludedTasks({ dataplane, granted }: Sources['swarm']): Map<string, string> {
  const { records } = granted;
  const ejected = dataplane.vipOutliers().flatMap(({ passedOver }) => passedOver);
  const reasons = new Map(ejected.map((id) => [id, 'ejected']));
  for (const { value } of records.topics().flatMap((topic) => records.entries(topic))) {
    const id = failingTasks.getOrInsertComputed(value, () => {
      const { isFailing, service } = decodeEndpointRecord(value) ?? {};
      return (isFailing && service?.taskId) || '';
    });
    if (id) reasons.set(id, 'unhealthy');
  }
  return reasons;
}
