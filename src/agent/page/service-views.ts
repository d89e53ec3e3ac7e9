import { countTasks } from '../../api/index.js';
import { isTerminal, type ServiceEntry, type TaskObject } from '../../base/service-model.js';
import { decodeEndpointRecord } from '../../dataplane/overlay/index.js';
import type { Block, Cell } from '../../observe/index.js';
import {
  byName,
  formatAge,
  heading,
  note,
  reasonFor,
  type Sources,
  serviceLink,
  shareCell,
  stateCell,
  table,
  valueFor,
} from './blocks.js';
import { portBlocks } from './network-views.js';

const WORKER_NOTE = note(
  "A worker knows only its own tasks. A manager's page shows all, also those that wait for a node.",
);

type Task = Pick<TaskObject, 'id' | 'slot' | 'nodeId' | 'desiredState' | 'status' | 'startsAtMs'>;

/** Why a task that should run does not yet; empty for other tasks. @param siblings Tasks of its service. */
export function waitReason(task: Task, siblings: readonly Task[], nowMs: number): string {
  const { state, error, message, health } = task.status;
  if (state === 'running' || isTerminal(state) || isRetired(task)) return '';
  if (error) return error;
  if (task.desiredState === 'ready') {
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
    return `restarts in ${formatAge((task.startsAtMs ?? nowMs) - nowMs)}${cause}`;
  }
  if (state === 'assigned') return 'its node has not accepted it yet';
  if (state === 'preparing') return 'its node prepares the image, files and networks';
  return health === 'starting' ? 'waits for its first successful health check' : message;
}

/** Tasks of jobs are meant to be `complete`. */
const isRetired = ({ desiredState }: Task) =>
  isTerminal(desiredState) && desiredState !== 'complete';

/** Returns a service's tasks, with errors and messages as the client may see them. */
function tasksOf(sources: Sources, id: string): readonly TaskObject[] {
  return knownTasks(sources, id).map((task) => {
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
  return own.map((task) => ({ ...task, status: swarm.tasks?.status(task.id) ?? task.status }));
}

/** `problem` is empty if the service has the tasks that it should have. */
export function summarize(sources: Sources, { id }: ServiceEntry) {
  const stored = sources.swarm.manager?.service(id);
  const tasks = tasksOf(sources, id);
  const wanted = tasks.filter((task) => !isRetired(task));
  const running = wanted.filter(({ status }) => status.state === 'running').length;
  const { desired = wanted.length, completed = 0 } = stored ? countTasks(stored, tasks) : {};
  const isJob = tasks.some(({ jobIteration }) => jobIteration !== undefined);
  const reasonOf = (task: Task) => waitReason(task, tasks, sources.nowMs);
  const problemOf = () => {
    const { state, message = '' } = stored?.updateStatus ?? {};
    if (state?.endsWith('paused')) return reasonFor(sources, message);
    const waiting = wanted.find(reasonOf);
    if (waiting !== undefined) return reasonOf(waiting);
    const unhealthy = wanted.filter(
      ({ id, status }) => sources.excluded.has(id) || status.health === 'unhealthy',
    );
    if (unhealthy.length > 0) return `${unhealthy.length} of ${desired} tasks unhealthy`;
    if (isJob || running >= desired) return '';
    return (
      tasks.findLast(({ status }) => status.error)?.status.error ??
      `${running} of ${desired} tasks are running`
    );
  };
  const count = isJob
    ? `${running} running${stored ? `, ${completed} complete` : ''}`
    : shareCell(running, desired);
  const image = (stored?.spec.task ?? tasks.at(-1)?.spec)?.container.image.replace(/@.*/, '') ?? '';
  return { stored, tasks, count, image, problem: problemOf() };
}

const portsOf = ({ ports }: ServiceEntry) =>
  ports
    .map(
      ({ publishedPort, targetPort, protocol }) =>
        `${publishedPort || '*'}:${targetPort}/${protocol}`,
    )
    .join(', ');

export function servicesView(sources: Sources): Block[] {
  const { assignments, manager } = sources.swarm;
  const rows = assignments.services.map((service): Cell[] => {
    const { stored, count, image, problem } = summarize(sources, service);
    return [
      serviceLink(service.id, service.name),
      count,
      stored?.spec.mode.kind ?? '',
      image,
      portsOf(service),
      stateCell(stored?.updateStatus?.state),
      { text: problem, tone: 'warning' },
    ];
  });
  const header = [
    'Service',
    manager ? 'Tasks' : 'Tasks here',
    'Mode',
    'Image',
    'Ports',
    'Update',
    'Problem',
  ];
  return [table(header, byName(rows), 'No services.'), ...(manager ? [] : [WORKER_NOTE])];
}

/** Commands, environment and mounts are not listed: they often contain passwords. */
export function serviceView(sources: Sources, service: ServiceEntry): Block[] {
  const { swarm, nameOf, nowMs, excluded } = sources;
  const { stored, tasks, count, image, problem } = summarize(sources, service);
  const rowOf = (task: TaskObject): Cell[] => {
    const { state, health = 'none', atMs, error = '' } = task.status;
    const isRunning = state === 'running';
    return [
      `${service.name}.${task.slot || nameOf(task.nodeId)}`,
      task.id.slice(0, 12),
      nameOf(task.nodeId),
      state === 'ready' ? { text: state, tone: 'warning' } : stateCell(state),
      isRunning ? stateCell(excluded.get(task.id) ?? (health === 'none' ? '' : health)) : '',
      formatAge(nowMs - atMs),
      isRunning ? task.networks.flatMap(({ addresses }) => addresses).join(', ') : '',
      waitReason(task, tasks, nowMs) || error,
    ];
  };
  const header = ['Task', 'Id', 'Node', 'State', 'Health', 'For', 'Addresses', 'Reason'];
  const ended = tasks
    .filter(({ status }) => isTerminal(status.state))
    .sort((a, b) => b.status.atMs - a.status.atMs);
  const facts: [string, Cell][] = [
    ['Tasks', count],
    ['Mode', stored?.spec.mode.kind ?? ''],
    ['Image', image],
    ['Virtual IPs', service.virtualIps.flatMap(({ address }) => address ?? []).join(', ')],
    ['Constraints', valueFor(sources, stored?.spec.task.placement?.constraints?.join(', ') ?? '')],
    ['Update', reasonFor(sources, stored?.updateStatus?.message ?? '')],
  ];
  const labels = Object.entries(service.labels).map(([key, value]): Cell[] => [
    key,
    valueFor(sources, value),
  ]);
  return [
    { kind: 'facts', facts: facts.filter(([, value]) => value !== '') },
    ...(problem === '' ? [] : [{ kind: 'text', text: problem, tone: 'warning' } as const]),
    heading('Tasks'),
    table(header, byName(tasks.filter(({ status }) => !isTerminal(status.state)).map(rowOf))),
    ...(swarm.manager ? [] : [WORKER_NOTE]),
    ...(service.ports.length === 0
      ? []
      : [heading('Ports on this node'), ...portBlocks(sources, service.id)]),
    heading('Ended tasks'),
    table(header, ended.map(rowOf)),
    heading('Labels'),
    table(['Label', 'Value'], byName(labels)),
  ];
}

/** Ids of tasks that fail their active check, by endpoint record; empty for other records. */
const failingTasks = new WeakMap<Uint8Array, string>();

/** Why running tasks get no flows from this node, by their ids. It knows only the networks that it has endpoints on. */
export function excludedTasks({
  dataplane,
  gossip: { records },
}: Sources['swarm']): Map<string, string> {
  const ejected = dataplane.vipOutliers().flatMap(({ passedOver }) => passedOver);
  const reasons = new Map(ejected.map((id) => [id, 'ejected']));
  for (const { value } of records.topics().flatMap((topic) => records.entries(topic))) {
    if (!failingTasks.has(value)) {
      const { isFailing, service } = decodeEndpointRecord(value) ?? {};
      failingTasks.set(value, (isFailing && service?.taskId) || '');
    }
    const id = failingTasks.get(value);
    if (id) reasons.set(id, 'unhealthy');
  }
  return reasons;
}
