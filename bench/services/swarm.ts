import type { AgentClient } from '../../src/cli/client/agent-client.ts';
import { tryRun } from '../../test/support/run.ts';
import { until, type Wait } from '../../test/support/until.ts';

/** Both swarms run this container. */
export const WEB_TASK = { image: 'shoal-bench/busybox:1', args: ['httpd', '-f', '-h', '/etc'] };

export const isServingIn = (netns: string, address: string, port: number) =>
  tryRun(
    'ip',
    'netns',
    'exec',
    netns,
    'timeout',
    '2',
    'busybox',
    'wget',
    '-qO-',
    `http://${address}:${port}/passwd`,
  );

/** A swarm of three nodes with one manager. */
export interface BenchSwarm {
  readonly name: 'docker' | 'shoal' | 'other';
  /** API of the manager. */
  readonly client: AgentClient;
  readonly task: { readonly image: string; readonly args: readonly string[] };
  /** Node ids, the manager's first. */
  readonly nodes: readonly string[];
  /** Kills the agent or engine of a node together with its tasks, like a power cut. */
  kill(node: number): Promise<void>;
  /** Resident memory of the agent or engine of a node, without its tasks. */
  rssBytes(node: number): number;
  /** Processor time of a node's agent and engine, and of all that they have started. */
  cpuMs(node: number): number;
  /** The part of `cpuMs` that is not the engine's. */
  ownCpuMs?(node: number): number;
  /** Returns a node's network namespace, and the processes that answer its tasks' DNS queries. */
  resolverOf(node: number): { readonly netns: string; readonly pids: readonly number[] };
  /** Returns whether the manager's host gets an answer from a published port. */
  isServing(port: number): boolean;
  countContainers(): number;
  close(): Promise<void>;
}

interface TaskJson {
  readonly ID: string;
  readonly NodeID?: string;
  readonly DesiredState: string;
  readonly Status: { readonly State: string };
  readonly Spec: { readonly ContainerSpec: { readonly Image: string; readonly Args?: string[] } };
}

const POLL_MS = 50;
export const UPDATE_CONFIG = { Parallelism: 1, Delay: 0, Monitor: 1_000_000, Order: 'stop-first' };
const TIMEOUT_MS = 180_000;

interface ServiceJson {
  readonly ID: string;
  readonly Version: { readonly Index: number };
  readonly Spec: Record<string, unknown>;
  readonly ServiceStatus?: { readonly RunningTasks: number };
  readonly UpdateStatus?: { readonly State: string; readonly StartedAt: string };
}

export const SWARM_WAIT: Wait = { timeoutMs: TIMEOUT_MS, pollMs: POLL_MS };

export function untilTasks(
  client: AgentClient,
  service: string,
  what: string,
  holds: (tasks: readonly TaskJson[]) => boolean,
): Promise<true> {
  const filters = encodeURIComponent(JSON.stringify({ service: { [service]: true } }));
  return until(what, SWARM_WAIT, async () =>
    holds((await client.call('GET', `/tasks?filters=${filters}`)) as TaskJson[]),
  );
}

/** Polls the count of running tasks, which costs the manager less than their list. */
export function untilRunning(client: AgentClient, id: string, replicas: number): Promise<true> {
  const isRunning = async () => {
    const services = (await client.call('GET', '/services?status=true')) as ServiceJson[];
    return services.find(({ ID }) => ID === id)?.ServiceStatus?.RunningTasks === replicas;
  };
  return until('start of the tasks', { ...SWARM_WAIT, pollMs: 2 * POLL_MS }, isRunning);
}

export function runningCount(tasks: readonly TaskJson[]): number {
  return tasks.filter(
    ({ DesiredState, Status }) => DesiredState === 'running' && Status.State === 'running',
  ).length;
}

export async function createService(
  { client, task }: Pick<BenchSwarm, 'client' | 'task'>,
  name: string,
  replicas: number,
  constraints: readonly string[] = [],
  networks: readonly string[] = [],
  labels: Readonly<Record<string, string>> = {},
  port?: number,
): Promise<string> {
  const { ID } = (await client.call('POST', '/services/create', {
    Name: name,
    Labels: labels,
    TaskTemplate: {
      ContainerSpec: { Image: task.image, Args: task.args, StopGracePeriod: 0 },
      Placement: { Constraints: constraints },
      Networks: networks.map((Target) => ({ Target })),
    },
    Mode: { Replicated: { Replicas: replicas } },
    EndpointSpec: { Ports: port === undefined ? [] : [{ PublishedPort: port, TargetPort: 80 }] },
    UpdateConfig: UPDATE_CONFIG,
  })) as { ID: string };
  return ID;
}

export async function changeService(
  client: AgentClient,
  id: string,
  change: (spec: Record<string, unknown>) => Record<string, unknown>,
): Promise<void> {
  const { Version, Spec } = (await client.call('GET', `/services/${id}`)) as ServiceJson;
  await client.call('POST', `/services/${id}/update?version=${Version.Index}`, change(Spec));
}

export function scaleService(client: AgentClient, id: string, replicas: number): Promise<void> {
  return changeService(client, id, (spec) => ({
    ...spec,
    Mode: { Replicated: { Replicas: replicas } },
  }));
}

/** Replaces all tasks of a service, and waits until the update is reported as completed. */
export async function updateService(
  client: AgentClient,
  id: string,
  Parallelism = 1,
): Promise<void> {
  const readStatus = async () =>
    ((await client.call('GET', `/services/${id}`)) as ServiceJson).UpdateStatus;
  const earlier = await readStatus();
  await changeService(client, id, (spec) => {
    const template = spec['TaskTemplate'] as { readonly ForceUpdate?: number };
    return {
      ...spec,
      TaskTemplate: { ...template, ForceUpdate: (template.ForceUpdate ?? 0) + 1 },
      UpdateConfig: { ...UPDATE_CONFIG, Parallelism },
    };
  });
  await until('update', SWARM_WAIT, async () => {
    const status = await readStatus();
    return status?.State === 'completed' && status.StartedAt !== earlier?.StartedAt;
  });
}

/** Removes a service and waits until all its tasks are gone. */
export async function removeService(client: AgentClient, id: string): Promise<void> {
  await client.call('DELETE', `/services/${id}`);
  await until('removal', SWARM_WAIT, async () => {
    const tasks = (await client.call('GET', '/tasks')) as { readonly ServiceID?: string }[];
    return !tasks.some(({ ServiceID }) => ServiceID === id);
  });
}
