import type { Command } from 'commander';
import { PATH_LABELS } from '../base/path-status.js';
import type { AgentClient } from './client/agent-client.js';
import type { NodeJson } from './client/docker-json.js';
import { SwarmApi } from './client/swarm-api.js';
import { printTasks, titleCase } from './docker-tables.js';
import { usage } from './error.js';
import { clientOf, LABEL_ADD_FLAG, LABEL_RM_FLAG, mappingOf, SOCKET_FLAG } from './flags.js';
import { compareNames, formatTable, printJson } from './output.js';

interface NodeFlags {
  readonly socket?: string;
  readonly json?: boolean;
  readonly quiet?: boolean;
  readonly trunc?: boolean;
  readonly force?: boolean;
  readonly availability?: string;
  readonly role?: string;
  readonly labelAdd?: readonly string[];
  readonly labelRm?: readonly string[];
}

/** @param ref Id, unique id prefix, hostname, or `self`. */
async function nodeOf(client: AgentClient, ref: string): Promise<NodeJson> {
  const id = ref === 'self' ? await selfId(client) : ref;
  return await client.get(`/nodes/${encodeURIComponent(id)}`);
}

async function selfId(client: AgentClient): Promise<string> {
  const info = await client.get('/info');
  return info.Swarm.NodeID;
}

async function list(flags: NodeFlags): Promise<void> {
  const client = clientOf(flags);
  const nodes = await client.get('/nodes');
  const sorted = nodes.toSorted((a, b) =>
    compareNames(a.Description.Hostname ?? '', b.Description.Hostname ?? ''),
  );
  if (flags.json) return printJson(sorted);
  if (flags.quiet) {
    for (const { ID } of sorted) console.log(ID);
    return;
  }
  const self = await selfId(client);
  // The column of paths is shown only if a node needs it; all others are Docker's.
  const showsPaths = sorted.some((node) => pathsOf(node) !== '');
  console.log(
    formatTable(
      [
        'ID',
        'HOSTNAME',
        'STATUS',
        'AVAILABILITY',
        'MANAGER STATUS',
        'ENGINE VERSION',
        ...(showsPaths ? ['PATHS'] : []),
      ],
      sorted.map((node) => [
        `${node.ID}${node.ID === self ? ' *' : ''}`,
        node.Description.Hostname ?? '',
        titleCase(node.Status.State),
        titleCase(node.Spec.Availability),
        managerStatus(node),
        node.Description.Engine?.EngineVersion ?? '',
        ...(showsPaths ? [pathsOf(node)] : []),
      ]),
    ),
  );
}

function pathsOf({ Description, Status }: NodeJson): string {
  const labels = Status.State === 'ready' ? Description.Engine?.Labels : undefined;
  return Object.entries(PATH_LABELS)
    .flatMap(([kind, key]) => (labels?.[key] ? `${kind}: ${labels[key]}` : []))
    .join('; ');
}

function managerStatus({ ManagerStatus }: NodeJson): string {
  if (ManagerStatus === undefined) return '';
  return ManagerStatus.Leader ? 'Leader' : titleCase(ManagerStatus.Reachability);
}

async function ps(refs: readonly string[], flags: NodeFlags): Promise<void> {
  const client = clientOf(flags);
  const api = new SwarmApi(client);
  const selected = refs.length === 0 ? ['self'] : refs;
  const nodes = await Promise.all(selected.map((ref) => nodeOf(client, ref)));
  const tasks = await api.tasks({ node: nodes.map(({ ID }) => ID) });
  await printTasks(api, tasks, flags);
}

async function inspect(refs: readonly string[], flags: NodeFlags): Promise<void> {
  const client = clientOf(flags);
  printJson(await Promise.all(refs.map((ref) => nodeOf(client, ref))));
}

async function change(
  refs: readonly string[],
  flags: NodeFlags,
  after: (spec: NodeJson['Spec']) => NodeJson['Spec'],
): Promise<void> {
  const client = clientOf(flags);
  for (const ref of refs) {
    const { ID, Version, Spec } = await nodeOf(client, ref);
    await client.call('POST', `/nodes/${ID}/update?version=${Version.Index}`, after(Spec));
    console.log(ref);
  }
}

async function update(ref: string, flags: NodeFlags): Promise<void> {
  const { availability, role, labelAdd, labelRm } = flags;
  if ([availability, role, labelAdd, labelRm].every((one) => one === undefined))
    throw usage('nothing to update: give --availability, --role, --label-add or --label-rm');
  await change([ref], flags, (spec) => {
    const kept = Object.entries(spec.Labels ?? {}).filter(([key]) => !labelRm?.includes(key));
    return {
      ...spec,
      ...(availability !== undefined && { Availability: availability }),
      ...(role !== undefined && { Role: role }),
      Labels: { ...Object.fromEntries(kept), ...mappingOf(labelAdd) },
    };
  });
}

async function remove(refs: readonly string[], flags: NodeFlags): Promise<void> {
  const client = clientOf(flags);
  for (const ref of refs) {
    const { ID } = await nodeOf(client, ref);
    await client.call('DELETE', `/nodes/${ID}?force=${flags.force ? 1 : 0}`);
    console.log(ref);
  }
}

/** Declares `shoal node …`. */
export function addNodeCommands(program: Command): void {
  const node = program.command('node').description('Manage swarm nodes');
  node
    .command('ls')
    .description('List nodes')
    .option('-q, --quiet', 'print only ids')
    .option('--json', 'print JSON')
    .option(...SOCKET_FLAG)
    .action(list);
  node
    .command('ps')
    .argument('[node...]', 'nodes by id or hostname (default: this node)')
    .description('List tasks running on nodes')
    .option('--no-trunc', 'do not truncate ids, images and errors')
    .option('--json', 'print JSON')
    .option(...SOCKET_FLAG)
    .action(ps);
  node
    .command('inspect')
    .argument('<node...>')
    .description('Print details of nodes as JSON')
    .option(...SOCKET_FLAG)
    .action(inspect);
  node
    .command('update')
    .argument('<node>')
    .description('Update a node')
    .option('--availability <state>', 'availability: active, pause or drain')
    .option('--role <role>', 'role: worker or manager')
    .option(...LABEL_ADD_FLAG)
    .option(...LABEL_RM_FLAG)
    .option(...SOCKET_FLAG)
    .action(update);
  for (const [verb, role, description] of [
    ['promote', 'manager', 'Promote nodes to managers'],
    ['demote', 'worker', 'Demote managers to workers'],
  ] as const)
    node
      .command(verb)
      .argument('<node...>')
      .description(description)
      .option(...SOCKET_FLAG)
      .action((refs: readonly string[], flags: NodeFlags) =>
        change(refs, flags, (spec) => ({ ...spec, Role: role })),
      );
  node
    .command('rm')
    .argument('<node...>')
    .description('Remove nodes from the swarm')
    .option('-f, --force', 'remove nodes that are not down')
    .option(...SOCKET_FLAG)
    .action(remove);
}
