import type { Command } from 'commander';
import { compareNames } from '../../base/compare-names.ts';
import type { AgentClient } from '../client/agent-client.ts';
import type { ServiceJson, TaskJson } from '../client/docker-json.ts';
import { type RequestFilters, SwarmApi } from '../client/swarm-api.ts';
import { noteBehind, readBehind } from './behind.ts';
import { parseFilterFlags } from './filters.ts';
import { addListFlags, isTable, type ListFlags, printList } from './list.ts';
import { timezoneOf, withNextRuns } from './runs.ts';
import { SERVICE_VIEW, viewTasks } from './views.ts';

// Services, stacks and nodes share these lists.

export function addTaskListFlags(command: Command): Command {
  return addListFlags(command, 'task')
    .option('--no-trunc', 'do not truncate ids, images and errors')
    .option('--no-resolve', 'show the ids of services and nodes instead of their names');
}

export function printServices(
  client: AgentClient,
  services: readonly ServiceJson[],
  flags: ListFlags,
): void {
  const sorted = services.toSorted((a, b) => compareNames(a.Spec.Name, b.Spec.Name));
  printList(client, withNextRuns(SERVICE_VIEW, services, flags.format), sorted, flags);
  if (flags.json || flags.quiet || flags.format) return;
  for (const service of sorted) noteBehind(service.Spec.Name, readBehind(service));
}

/** Returns the user's filters together with those that select the command's tasks. */
export async function taskFilters(
  client: AgentClient,
  flags: ListFlags,
  own: RequestFilters,
): Promise<RequestFilters> {
  const filters = { ...parseFilterFlags(flags) };
  for (const [key, values] of Object.entries(own))
    filters[key] = [...(filters[key] ?? []), ...values];
  if (!filters['node']?.includes('self')) return filters;
  const { NodeID } = (await client.get('/info')).Swarm;
  return { ...filters, node: filters['node'].map((ref) => (ref === 'self' ? NodeID : ref)) };
}

export async function printTasks(
  client: AgentClient,
  tasks: readonly TaskJson[],
  flags: ListFlags,
): Promise<void> {
  const api = new SwarmApi(client);
  const [services, nodes] =
    flags.resolve === false || flags.json
      ? [[], new Map<string, string>()]
      : await Promise.all([client.get('/services'), api.nodeNames()]);
  const { view, sorted } = viewTasks(tasks, {
    services: new Map(services.map(({ ID, Spec }) => [ID, Spec.Name])),
    timezones: new Map(services.map((service) => [service.ID, timezoneOf(service)])),
    nodes,
    nowMs: Date.now(),
    truncate: flags.trunc !== false,
    indent: isTable(flags),
  });
  printList(client, view, flags.json ? tasks : sorted, flags);
}
