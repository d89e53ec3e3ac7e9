import { compareNames } from '../base/compare-names.ts';
import { isInSubnet } from '../base/ip-address.ts';
import { printable } from '../base/printable.ts';
import { ignoreNotFound } from './client/agent-client.ts';
import { query, SwarmApi } from './client/swarm-api.ts';
import type { ShoalCommand } from './command-tree.ts';
import { forEachArgument } from './each.ts';
import { usage } from './error.ts';
import { addOptions, createAgentClient, type FlagValues, mappingOf, repeatable } from './flags.ts';
import { FilterOption, parseFilterFlags } from './format/filters.ts';
import { networkType } from './format/go-types.ts';
import { addInspectFlags, type InspectFlags, printInspected } from './format/inspect.ts';
import { addListFlags, type ListFlags, printList } from './format/list.ts';
import { viewNetworks } from './format/views.ts';
import { askUser } from './prompt.ts';

const NETWORK_FLAGS = [
  ['-d, --driver <name>', 'network driver', 'overlay'],
  ['--attachable', 'allow containers and processes outside services to attach'],
  [
    '--ingress',
    'create the ingress (routing mesh) network for published ports; remove the existing one first',
  ],
  ['--internal', 'disable external connectivity'],
  ['--ipv4', 'enable IPv4, which every network has'],
  ['--ipv6', 'enable IPv6'],
  repeatable('--subnet <cidr>', 'subnet'),
  repeatable('--gateway <address>', 'gateway of the subnet'),
  repeatable('--ip-range <cidr>', 'range of the subnet from which addresses are allocated'),
  repeatable('--aux-address <name=address>', 'reserved address, excluded from allocation'),
  ['--ipam-driver <name>', 'IP address management (IPAM) driver'],
  repeatable('--ipam-opt <key=value>', 'IPAM driver option'),
  repeatable('--label <key=value>', 'label'),
  repeatable('-o, --opt <key=value>', 'driver option'),
  ['--scope <scope>', 'scope: swarm or local'],
  ['--config-only', 'create a configuration-only network in the container engine'],
  ['--config-from <network>', 'copy the settings of a configuration-only network'],
] as const;
type CreateFlags = FlagValues<typeof NETWORK_FLAGS>;

const UPDATE_FLAGS = [
  repeatable('--route-add <route>', 'add or replace a route: PREFIX via NODE... [from ADDRESS]'),
  repeatable('--route-rm <prefix>', 'remove the route to a prefix'),
] as const;

const CONNECT_FLAGS = [
  repeatable('--alias <name>', 'additional DNS name'),
  repeatable('--driver-opt <key=value>', 'driver option'),
  ['--gw-priority <number>', "among the engine's networks, the highest gives the default route"],
  ['--ip <address>', 'IPv4 address to request'],
  ['--ip6 <address>', 'IPv6 address to request'],
  repeatable('--link <container>', 'link to another container'),
  repeatable('--link-local-ip <address>', 'link-local address'),
] as const;
type ConnectFlags = FlagValues<typeof CONNECT_FLAGS>;

type ForceFlags = ListFlags & { readonly force?: boolean };

const pathOf = (network: string) => `/networks/${encodeURIComponent(network)}` as const;

function subnetsOf({ subnet = [], gateway = [], ipRange = [], auxAddress }: CreateFlags) {
  if (gateway.length > subnet.length || ipRange.length > subnet.length)
    throw usage('each --gateway and --ip-range needs a --subnet, given in the same order');
  const reserved = Object.entries(mappingOf(auxAddress));
  const stray = reserved.find(([, address]) => !subnet.some((one) => isInSubnet(address, one)));
  if (stray) throw usage(`--aux-address ${stray[0]} must be NAME=ADDRESS, inside a --subnet`);
  return subnet.map((one, at) => ({
    Subnet: one,
    ...(gateway[at] !== undefined && { Gateway: gateway[at] }),
    ...(ipRange[at] !== undefined && { IPRange: ipRange[at] }),
    ...(reserved.length > 0 && {
      AuxiliaryAddresses: Object.fromEntries(reserved.filter(([, ip]) => isInSubnet(ip, one))),
    }),
  }));
}

async function create(name: string, flags: CreateFlags): Promise<void> {
  if (flags.ipv4 === false) throw usage('every network has IPv4: omit --ipv4=false');
  const id = await new SwarmApi(createAgentClient(flags)).createNetwork({
    Name: name,
    Driver: flags.driver,
    Scope: flags.scope,
    Attachable: flags.attachable === true,
    Ingress: flags.ingress === true,
    Internal: flags.internal === true,
    EnableIPv6: flags.ipv6 === true,
    ConfigOnly: flags.configOnly,
    ConfigFrom: flags.configFrom === undefined ? undefined : { Network: flags.configFrom },
    Labels: mappingOf(flags.label),
    Options: mappingOf(flags.opt),
    IPAM: {
      Driver: flags.ipamDriver ?? 'default',
      Options: flags.ipamOpt && mappingOf(flags.ipamOpt),
      Config: subnetsOf(flags),
    },
  });
  console.log(id);
}

async function update(network: string, flags: FlagValues<typeof UPDATE_FLAGS>): Promise<void> {
  const { routeAdd: add = [], routeRm: remove = [] } = flags;
  if ([...add, ...remove].join('').trim() === '')
    throw usage('there is nothing to update: pass --route-add or --route-rm');
  await new SwarmApi(createAgentClient(flags)).updateRoutes(network, { add, remove });
  console.log(network);
}

async function moveIngress(flags: ListFlags): Promise<void> {
  const moved = await createAgentClient(flags).call('POST', '/shoal/v1/ingress/move');
  console.log(`Ingress network moved to ${moved.subnets.join(', ')}.`);
}

async function list(flags: ListFlags): Promise<void> {
  const client = createAgentClient(flags);
  const all = await client.get(`/networks?${query(parseFilterFlags(flags))}`);
  const sorted = all.toSorted((a, b) => compareNames(a.Name, b.Name));
  printList(client, viewNetworks(flags.trunc !== false), sorted, flags);
}

function inspect(refs: readonly string[], flags: InspectFlags & { readonly verbose?: boolean }) {
  const client = createAgentClient(flags);
  const read = (ref: string) => client.get(`${pathOf(ref)}${flags.verbose ? '?verbose=true' : ''}`);
  return printInspected(client, refs, flags, { type: networkType, read });
}

function remove(refs: readonly string[], flags: ForceFlags): Promise<void> {
  const client = createAgentClient(flags);
  return forEachArgument(refs, async (ref) => {
    const removal = client.call('DELETE', pathOf(ref)).then(() => console.log(ref));
    await (flags.force ? removal.catch(ignoreNotFound) : removal);
  });
}

async function prune(flags: ForceFlags): Promise<void> {
  const path = `/networks/prune?${query(parseFilterFlags(flags))}`;
  const question = 'Remove the networks that no service, container or attachment uses? [y/N] ';
  if (!flags.force && !/^y(es)?$/i.test(await askUser(question)))
    throw usage('no network was removed: answer y, or pass --force');
  const answer = await createAgentClient(flags).call('POST', path);
  const names = (answer as { NetworksDeleted: readonly string[] | null }).NetworksDeleted ?? [];
  if (names.length > 0) console.log(`Deleted Networks:\n${names.map(printable).join('\n')}\n`);
}

async function connect(network: string, container: string, flags: ConnectFlags): Promise<void> {
  if (!/^-?\d{1,9}$/.test(flags.gwPriority ?? '0'))
    throw usage(`--gw-priority must be a whole number, not '${flags.gwPriority}'`);
  const priority = Number(flags.gwPriority ?? 0);
  // With this version, an engine that lacks priorities refuses the request instead of ignoring the field.
  const version = priority === 0 ? '' : '/v1.48';
  await createAgentClient(flags).call('POST', `${version}${pathOf(network)}/connect`, {
    Container: container,
    EndpointConfig: {
      IPAMConfig: {
        IPv4Address: flags.ip,
        IPv6Address: flags.ip6,
        LinkLocalIPs: flags.linkLocalIp,
      },
      Links: flags.link,
      Aliases: flags.alias,
      DriverOpts: flags.driverOpt && mappingOf(flags.driverOpt),
      GwPriority: priority || undefined,
    },
  });
}

async function disconnect(network: string, container: string, flags: ForceFlags): Promise<void> {
  const body = { Container: container, Force: flags.force === true };
  await createAgentClient(flags).call('POST', `${pathOf(network)}/disconnect`, body);
}

/** Declares the commands that `docker network` has too, `update` and `move-ingress`. */
export function addNetworkObjectCommands(network: ShoalCommand): void {
  addOptions(network.command('create'), NETWORK_FLAGS)
    .argument('<name>')
    .description('Create a network')
    .examples('shoal network create --attachable mesh')
    .agentAction(create);
  addOptions(network.command('update'), UPDATE_FLAGS)
    .argument('<network>')
    .description("Change a network's routes without restarting its tasks")
    .examples(
      "shoal network update site --route-add '192.168.1.0/24 via edge1 edge2'",
      'shoal network update site --route-rm 192.168.1.0/24',
    )
    .agentAction(update);
  addListFlags(network.command('ls').alias('list'), 'network')
    .description('List networks')
    .option('--no-trunc', 'do not truncate ids')
    .action(list);
  addInspectFlags(network.command('inspect'))
    .argument('<network...>')
    .description('Print details of networks')
    .option('-v, --verbose', 'add the services and tasks on the network')
    .action(inspect);
  network
    .command('rm')
    .alias('remove')
    .argument('<network...>')
    .description('Remove networks')
    .option('-f, --force', 'do not fail if a network does not exist')
    .agentAction(remove);
  network
    .command('prune')
    .description('Remove all unused networks')
    .addOption(new FilterOption('--filter', 'prune'))
    .option('-f, --force', 'do not ask for confirmation')
    .agentAction(prune);
  addOptions(network.command('connect'), CONNECT_FLAGS)
    .argument('<network>')
    .argument('<container>')
    .description("Connect a container of this host's engine to a network")
    .agentAction(connect);
  network
    .command('disconnect')
    .argument('<network>')
    .argument('<container>')
    .description("Disconnect a container of this host's engine from a network")
    .option('-f, --force', 'disconnect even if the container is gone')
    .agentAction(disconnect);
  network
    .command('move-ingress')
    .description(
      "Move the ingress network to a subnet that does not overlap the nodes' LANs; restarts all tasks with ingress ports simultaneously",
    )
    .agentAction(moveIngress);
}
