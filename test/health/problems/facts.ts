import type {
  Facts,
  NodeFacts,
  NodeReport,
  ReportedPath,
  ServiceFacts,
} from '../../../src/health/problems/index.ts';
import { reportOutcomes } from '../../../src/health/problems/index.ts';
import { OutcomeTable, packPort } from '../../../src/model/outcomes.ts';
import type { ServiceObject, TaskObject, TaskState } from '../../../src/model/service-model.ts';
import type { NodeId } from '../../../src/model/swarm-model.ts';
import { classifyError } from '../../../src/model/task-causes.ts';
import { type TaskOverrides, taskObject } from '../../support/tasks.ts';

export const NOW_MS = 1_800_000_000_000;
export const ago = (seconds: number) => NOW_MS - 1000 * seconds;

export const makeReport = (more: Partial<NodeReport> = {}): NodeReport => ({
  version: '0.3.0',
  notices: [],
  faults: [],
  deafTasks: [],
  failingTasks: [],
  paths: [],
  ports: [],
  outcomes: [],
  ...more,
});

/** The id of `node3` is `n3`. The first three are managers. */
export const makeNode = (number: number, more: Partial<NodeFacts> = {}): NodeFacts => ({
  id: `n${number}`,
  name: `node${number}`,
  address: `192.0.2.${number}`,
  role: number <= 3 ? 'manager' : 'worker',
  state: 'ready',
  availability: 'active',
  answer: 'full',
  report: makeReport(),
  ...more,
});

export const down = (seconds: number): Partial<NodeFacts> => ({
  state: 'down',
  answer: 'not_asked',
  report: undefined,
  unreachableSinceMs: ago(seconds),
});

export const reporting = (more: Partial<NodeReport>) => ({ report: makeReport(more) });

/** For 25 s, no client of the port 8080 of `web` has reached a task. */
export function failPort(): Partial<NodeReport> {
  const table = new OutcomeTable('port');
  for (let atMs = 0; atMs < 25_000; atMs += 1000)
    table.tally('web', packPort('tcp', 8080)).add('unreachable', atMs);
  return { outcomes: reportOutcomes(table.read(27_000)) };
}

export const makePath = (to: number, more: Partial<ReportedPath> = {}): ReportedPath => ({
  node: `n${to}`,
  state: 'direct',
  transport: 'vxlan',
  cause: 'none',
  since: { ageMs: 20_000 },
  ...more,
});
export const cut = (to: number) => makePath(to, { state: 'unreachable', cause: 'port_blocked' });

/** The task was created `seconds` ago on node4. It ran at once if it ever did, and an ended one for a second. */
export function makeTask(
  state: TaskState,
  seconds: number,
  { error, node = 4, ...more }: TaskOverrides & { error?: string; node?: number } = {},
): TaskObject {
  const hasEnded = ['failed', 'complete', 'shutdown', 'rejected'].includes(state);
  return taskObject({
    id: `${state}${seconds}s${more.slot ?? 1}`,
    createdAtMs: ago(seconds),
    ...(state !== 'pending' && { nodeId: `n${node}` as NodeId }),
    desiredState: hasEnded ? 'shutdown' : 'running',
    status: {
      state,
      atMs: ago(seconds),
      message: state,
      ...(error && { error, causes: classifyError(error) }),
    },
    ...((hasEnded || state === 'running') && { runningAtMs: ago(seconds) }),
    ...(hasEnded && { endedAtMs: ago(seconds - 1) }),
    ...more,
  });
}

/** Returns the history's record of a failed task in the first slot of `web`. */
export const makeFailure = (atMs: number, error = 'task: non-zero exit (1)', more = {}) => ({
  taskId: `recorded${atMs}`,
  slotName: 'web.1',
  atMs,
  state: 'failed',
  error,
  causes: classifyError(error),
  ...more,
});

/** Tasks are current if their `specVersion` is 1. */
export function makeService(
  tasks: readonly TaskObject[],
  replicas = 1,
  stored: Partial<ServiceObject> = {},
  name = 'web',
): ServiceFacts {
  const ports = [
    { protocol: 'tcp', publishedPort: 8080, targetPort: 80, publishMode: 'ingress' },
  ] as const;
  const spec = {
    name,
    labels: {},
    task: taskObject().spec,
    mode: { kind: 'replicated', replicas },
  };
  return {
    id: name,
    name,
    labels: {},
    ports,
    tasks,
    desired: replicas,
    stored: { spec, updatedAtMs: ago(1000), ...stored } as ServiceObject,
    isCurrent: ({ specVersion }) => specVersion === 1,
  };
}

/** Returns five nodes as node1 sees them. @param changes The keys are the numbers of nodes. */
export function makeFacts(
  changes: Readonly<Record<number, Partial<NodeFacts>>> = {},
  more: Partial<Facts> = {},
  count = 5,
): Facts {
  const nodes = Array.from({ length: count }, (_, i) => makeNode(i + 1, changes[i + 1]));
  return {
    scope: 'swarm',
    state: 'active',
    atMs: NOW_MS,
    nodes,
    self: nodes[0] as NodeFacts,
    services: [],
    labelled: [],
    taskFailures: new Map(),
    recordedFromMs: 0,
    ...more,
  };
}
