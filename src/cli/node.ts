import { compareNames } from '../base/compare-names.ts';
import { describeOutdatedNode } from '../model/outdated-node.ts';
import { formatWarning } from '../model/warnings.ts';
import { isOutdatedVersion } from '../previous/oldest-served.ts';
import type { OpenKeyInstaller } from './authorized-keys.ts';
import { parseAgentAddress } from './client/address.ts';
import type { AgentClient } from './client/agent-client.ts';
import type { NodeJson } from './client/docker-json.ts';
import { query, SwarmApi } from './client/swarm-api.ts';
import type { ShoalCommand } from './command-tree.ts';
import { forEachArgument } from './each.ts';
import { ignoreCliError, usage } from './error.ts';
import {
  addOptions,
  createAgentClient,
  LABEL_ADD_FLAG,
  LABEL_RM_FLAG,
  labelsAfter,
  type SocketFlags,
} from './flags.ts';
import { parseFilterFlags } from './format/filters.ts';
import { nodeType } from './format/go-types.ts';
import {
  addInspectFlags,
  type InspectFlags,
  PRETTY_FLAG,
  printInspected,
} from './format/inspect.ts';
import { addListFlags, type ListFlags, printList } from './format/list.ts';
import { prettyNode } from './format/pretty.ts';
import { addTaskListFlags, printTasks, taskFilters } from './format/swarm-lists.ts';
import { viewNodes } from './format/views.ts';
import { warn } from './warn.ts';

const TWO_MANAGERS = formatWarning(
  "two managers tolerate no failure, because every change needs both: add a third with 'shoal node promote', or keep only one",
  'less_redundancy',
);

const OUTDATED_LISTED_MAX = 5;

/** What the composition root passes in. */
interface NodeHooks {
  readonly openKeys: OpenKeyInstaller;
  /** Returns what the user must replace if the node is in other hands, or `undefined` if it has received nothing. */
  describeExposure(client: AgentClient, nodeId: string): Promise<string | undefined>;
}

interface NodeFlags extends SocketFlags<'force', 'availability' | 'role'> {
  readonly labelAdd?: readonly string[];
  readonly labelRm?: readonly string[];
}

/** @param ref Id, unique id prefix, hostname, or `self`. */
async function nodeOf(client: AgentClient, ref: string): Promise<NodeJson> {
  const id = ref === 'self' ? (await client.get('/info')).Swarm.NodeID : ref;
  return await client.get(`/nodes/${encodeURIComponent(id)}`);
}

async function list(flags: ListFlags): Promise<void> {
  const client = createAgentClient(flags);
  const [nodes, info] = await Promise.all([
    client.get(`/nodes?${query(parseFilterFlags(flags))}`),
    client.get('/info'),
  ]);
  const sorted = nodes.toSorted((a, b) =>
    compareNames(a.Description.Hostname ?? '', b.Description.Hostname ?? ''),
  );
  printList(client, viewNodes(sorted, info, flags.format), sorted, flags);
  if (!flags.json && !flags.quiet && !flags.format) warnOfOutdated(sorted);
}

/** The table lists such a node as down. This goes to standard error, so that the table keeps Docker's columns. */
function warnOfOutdated(nodes: readonly NodeJson[]): void {
  const outdated = nodes.flatMap(({ ID, Description: { Hostname = ID, Engine } }) => {
    const version = Engine?.EngineVersion ?? '';
    return isOutdatedVersion(version) ? describeOutdatedNode(Hostname, Hostname, version) : [];
  });
  for (const { text, remedy } of outdated.slice(0, OUTDATED_LISTED_MAX))
    warn(`${text}: ${remedy}`, 'node_pending');
  const more = outdated.length - OUTDATED_LISTED_MAX;
  if (more > 0)
    warn(`the same applies to ${more} more: 'shoal node upgrade' upgrades all`, 'node_pending');
}

async function ps(refs: readonly string[], flags: ListFlags): Promise<void> {
  const client = createAgentClient(flags);
  const selected = refs.length === 0 ? ['self'] : refs;
  const nodes = await Promise.all(selected.map((ref) => nodeOf(client, ref)));
  const filters = await taskFilters(client, flags, { node: nodes.map(({ ID }) => ID) });
  await printTasks(client, await new SwarmApi(client).tasks(filters), flags);
}

function inspect(refs: readonly string[], flags: InspectFlags): Promise<void> {
  const client = createAgentClient(flags);
  const read = (ref: string) => nodeOf(client, ref);
  return printInspected(client, refs, flags, { type: nodeType, read, pretty: prettyNode });
}

async function change(
  refs: readonly string[],
  flags: NodeFlags,
  hooks: NodeHooks,
  after: (spec: NodeJson['Spec']) => NodeJson['Spec'],
): Promise<void> {
  const client = createAgentClient(flags);
  const promoted: string[] = [];
  let managers: Set<string> | undefined;
  try {
    for (const ref of refs) {
      const { ID, Version, Spec, Status } = await nodeOf(client, ref);
      const spec = after(Spec);
      const isPromotion = Spec.Role !== 'manager' && spec.Role === 'manager';
      const needsKeys = isPromotion && (await hasSshKeys(client));
      // Read first, because a manager that has demoted itself no longer lists the nodes.
      const before =
        spec.Role === Spec.Role ? undefined : (managers ?? (await listManagers(client)));
      await client.call('POST', `/nodes/${ID}/update?version=${Version.Index}`, spec);
      managers = before ?? managers;
      if (isPromotion) before?.add(ID);
      else before?.delete(ID);
      console.log(ref);
      if (isPromotion && Status.State === 'down')
        warn(
          `${ref} is down, and joins the quorum only if it returns: start it, or demote it again`,
          'node_pending',
        );
      if (needsKeys) promoted.push(ID);
    }
  } finally {
    if (managers?.size === 2) console.error(TWO_MANAGERS);
    if (promoted.length > 0) await installKeys(client, promoted, hooks);
  }
}

/** The list only serves a warning, so its failure does not prevent the change. */
async function listManagers(client: AgentClient): Promise<Set<string> | undefined> {
  const nodes = await client.get('/nodes').catch(ignoreCliError);
  if (!Array.isArray(nodes)) return undefined;
  return new Set(nodes.flatMap(({ ID, Spec }) => (Spec.Role === 'manager' ? ID : [])));
}

async function hasSshKeys(client: AgentClient): Promise<boolean> {
  // The answer only serves a warning, so a failure does not prevent the change.
  const credentials = await client.call('GET', '/shoal/v1/credentials').catch(ignoreCliError);
  return Array.isArray(credentials) && credentials.some(({ kind }) => kind === 'ssh');
}

/** Only a client that already reaches the swarm by ssh logs in to other hosts unasked. The promotion stands either way. */
async function installKeys(
  client: AgentClient,
  nodeIds: readonly string[],
  hooks: NodeHooks,
): Promise<void> {
  if (parseAgentAddress(client.socketPath, process.env).kind === 'ssh') {
    const keys = await hooks.openKeys(client).catch(ignoreCliError);
    if (await keys?.install({ nodeIds })) return;
  }
  warn(
    "a new manager may lack the ssh keys of 'shoal access ls': 'shoal node add USER@HOST' installs them",
    'next_step',
  );
}

async function update(ref: string, flags: NodeFlags, hooks: NodeHooks): Promise<void> {
  const { availability, role, labelAdd, labelRm } = flags;
  if ([availability, role, labelAdd, labelRm].every((one) => one === undefined))
    throw usage('nothing to update: pass --availability, --role, --label-add or --label-rm');
  await change([ref], flags, hooks, (spec) => ({
    ...spec,
    ...(availability !== undefined && { Availability: availability }),
    ...(role !== undefined && { Role: role }),
    Labels: labelsAfter(spec.Labels, labelAdd, labelRm),
  }));
}

async function remove(refs: readonly string[], flags: NodeFlags, hooks: NodeHooks): Promise<void> {
  const client = createAgentClient(flags);
  await forEachArgument(refs, async (ref) => {
    const { ID } = await nodeOf(client, ref);
    // Best effort: the report must not prevent the removal.
    const exposure = await hooks.describeExposure(client, ID).catch(ignoreCliError);
    await client.call('DELETE', `/nodes/${ID}?force=${flags.force ? 1 : 0}`);
    console.log(ref);
    if (exposure !== undefined) console.error(exposure);
  });
}

/** Returns the command `node`, to which others add their subcommands. */
export function addNodeCommands(program: ShoalCommand, hooks: NodeHooks): ShoalCommand {
  const node = program.command('node').description('Manage swarm nodes');
  addListFlags(node.command('ls').alias('list'), 'node').description('List nodes').action(list);
  addTaskListFlags(node.command('ps'))
    .argument('[node...]', 'nodes by id or hostname (default: this node)')
    .description('List tasks running on nodes')
    .action(ps);
  addInspectFlags(node.command('inspect').option(...PRETTY_FLAG))
    .argument('<node...>', "nodes by id or hostname, or 'self'")
    .description('Print details of nodes')
    .action(inspect);
  addOptions(node.command('update'), [
    ['--availability <state>', 'availability: active, pause or drain'],
    ['--role <role>', 'role: worker or manager'],
    LABEL_ADD_FLAG,
    LABEL_RM_FLAG,
  ])
    .argument('<node>')
    .description('Update a node')
    .agentAction((ref, flags) => update(ref, flags, hooks));
  for (const [verb, role, description] of [
    ['promote', 'manager', 'Promote nodes to managers'],
    ['demote', 'worker', 'Demote managers to workers'],
  ] as const)
    node
      .command(verb)
      .argument('<node...>')
      .description(description)
      .agentAction((refs: readonly string[], flags: NodeFlags) =>
        change(refs, flags, hooks, (spec) => ({ ...spec, Role: role })),
      );
  node
    .command('rm')
    .alias('remove')
    .argument('<node...>')
    .description('Remove nodes from the swarm')
    .option('-f, --force', 'remove nodes that are not down')
    .agentAction((refs, flags) => remove(refs, flags, hooks));
  return node;
}
