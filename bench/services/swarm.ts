import { setTimeout as delay } from 'node:timers/promises';
import type { AgentClient } from '../../src/cli/client/agent-client.js';

/** A swarm of three nodes with one manager, whose tasks only sleep. */
export interface BenchSwarm {
  readonly name: 'docker' | 'shoal';
  /** API of the manager. */
  readonly client: AgentClient;
  /** Command of the tasks, and another one to update to. */
  readonly task: { readonly image: string; readonly args: readonly string[] };
  readonly updated: { readonly image: string; readonly args: readonly string[] };
  /** Node ids, the manager's first. */
  readonly nodes: readonly string[];
  /** Kills the agent or engine of a node together with its tasks, like a power cut. */
  kill(node: number): Promise<void>;
  /** Resident memory of the agent or engine of a node, without its tasks. */
  rssBytes(node: number): number;
  close(): Promise<void>;
}

interface TaskJson {
  readonly ID: string;
  readonly NodeID?: string;
  readonly DesiredState: string;
  readonly Status: { readonly State: string };
  readonly Spec: { readonly ContainerSpec: { readonly Image: string; readonly Args?: string[] } };
}

const POLL_MS = 20;
const TIMEOUT_MS = 180_000;

interface ServiceJson {
  readonly ID: string;
  readonly Version: { readonly Index: number };
  readonly Spec: Record<string, unknown>;
  readonly UpdateStatus?: { readonly State: string };
}

/** Polls until `isDone`. @throws Error after three minutes. */
export async function until(
  what: string,
  isDone: () => Promise<boolean>,
  pollMs = POLL_MS,
): Promise<void> {
  const endMs = performance.now() + TIMEOUT_MS;
  while (!(await isDone())) {
    if (performance.now() > endMs) throw new Error(`${what}: not within ${TIMEOUT_MS / 1000} s`);
    await delay(pollMs);
  }
}

export function untilTasks(
  client: AgentClient,
  service: string,
  what: string,
  holds: (tasks: readonly TaskJson[]) => boolean,
): Promise<void> {
  const filters = encodeURIComponent(JSON.stringify({ service: { [service]: true } }));
  return until(what, async () =>
    holds((await client.call('GET', `/tasks?filters=${filters}`)) as TaskJson[]),
  );
}

export function runningCount(tasks: readonly TaskJson[]): number {
  return tasks.filter(
    ({ DesiredState, Status }) => DesiredState === 'running' && Status.State === 'running',
  ).length;
}

export async function createService(
  { client, task }: BenchSwarm,
  name: string,
  replicas: number,
  constraints: readonly string[] = [],
  networks: readonly string[] = [],
  labels: Readonly<Record<string, string>> = {},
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
    UpdateConfig: { Parallelism: 1, Delay: 0, Monitor: 1_000_000, Order: 'stop-first' },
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

/** Updates a service and waits until the update is reported as completed. */
export async function updateService({ client, updated }: BenchSwarm, id: string): Promise<void> {
  await changeService(client, id, (spec) => {
    const template = spec['TaskTemplate'] as Record<string, unknown>;
    const container = template['ContainerSpec'] as Record<string, unknown>;
    return {
      ...spec,
      TaskTemplate: {
        ...template,
        ContainerSpec: { ...container, Image: updated.image, Args: updated.args },
      },
    };
  });
  await until('update', async () => {
    const { UpdateStatus } = (await client.call('GET', `/services/${id}`)) as ServiceJson;
    return UpdateStatus?.State === 'completed';
  });
}

/** Removes a service and waits until all its tasks are gone. */
export async function removeService(client: AgentClient, id: string): Promise<void> {
  await client.call('DELETE', `/services/${id}`);
  await until('removal', async () => {
    const tasks = (await client.call('GET', '/tasks')) as { readonly ServiceID?: string }[];
    return !tasks.some(({ ServiceID }) => ServiceID === id);
  });
}
