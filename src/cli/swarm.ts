import { deriveUntrustedToken } from '../model/io/untrusted-token.ts';
import type { AgentClient } from './client/agent-client.ts';
import type { ShoalCommand } from './command-tree.ts';
import { changeEncryption } from './encryption.ts';
import { specError, usage } from './error.ts';
import {
  addOptions,
  createAgentClient,
  type FlagValues,
  LABEL_ADD_FLAG,
  LABEL_RM_FLAG,
  labelsAfter,
  parseNumberFlag,
  repeatable,
  type SocketFlags,
} from './flags.ts';
import { askUser } from './prompt.ts';
import {
  addCaCommand,
  changeSwarm,
  hasSettings,
  SETTING_FLAGS,
  withSettings,
} from './swarm-settings.ts';

const CONTROL_PORT = 2377;

const ADDRESS_FLAGS = [
  ['--advertise-addr <address>', 'address or interface that other nodes use to reach this node'],
  ['--listen-addr <address>', 'listen address of the control plane', `0.0.0.0:${CONTROL_PORT}`],
  [
    '--data-path-addr <address>',
    'address or interface for overlay traffic (default: the advertised address)',
  ],
  ['--availability <state>', 'availability of this node: active, pause or drain', 'active'],
] as const;

const INIT_FLAGS = [
  ...ADDRESS_FLAGS,
  ...SETTING_FLAGS,
  ['--data-path-port <port>', 'UDP port of overlay traffic (default: 4789)'],
  repeatable('--default-addr-pool <cidr>', 'address pool for subnets of networks'),
  ['--default-addr-pool-mask-length <bits>', 'prefix length of subnets from the pool', '24'],
  ['--force-new-cluster', "form a new swarm from this manager's state, without the other managers"],
] as const;

const JOIN_FLAGS = [
  ...ADDRESS_FLAGS,
  [
    '--addr <address:port>',
    "address of this node's engine in the node group (only with token://TOKEN)",
  ],
  ['--token <token>', "join token, printed by 'shoal swarm join-token'"],
] as const;

const SWARM_UPDATE_FLAGS = [
  ...SETTING_FLAGS,
  ['--require-encryption', 'encrypt all existing and future networks, including ingress'],
  ['--no-require-encryption', 'allow new networks without encryption again'],
  repeatable('--encrypt-network <network>', 'enable encryption on an existing network'),
  LABEL_ADD_FLAG,
  LABEL_RM_FLAG,
] as const;

type UpdateFlags = FlagValues<typeof SWARM_UPDATE_FLAGS>;
type SwarmFlags = SocketFlags<'force' | 'rotate' | 'quiet'>;

const entryJson = (flags: FlagValues<typeof ADDRESS_FLAGS>) => ({
  ListenAddr: flags.listenAddr,
  AdvertiseAddr: flags.advertiseAddr ?? '',
  DataPathAddr: flags.dataPathAddr ?? '',
  Availability: flags.availability,
});

async function init(flags: FlagValues<typeof INIT_FLAGS>): Promise<void> {
  const { defaultAddrPoolMaskLength: maskLength } = flags;
  const client = createAgentClient(flags);
  const id = await client.call('POST', '/swarm/init', {
    ...entryJson(flags),
    DataPathPort: parseNumberFlag('--data-path-port', flags.dataPathPort ?? '0', 5),
    DefaultAddrPool: flags.defaultAddrPool ?? [],
    SubnetSize: parseNumberFlag('--default-addr-pool-mask-length', maskLength, 5),
    ForceNewCluster: flags.forceNewCluster === true,
    AutoLockManagers: flags.autolock === true,
    Spec: withSettings({}, { ...flags, autolock: flags.autolock === true }),
  });
  // The request cannot distinguish --autolock=false from an absent flag.
  if (flags.forceNewCluster && flags.autolock === false)
    await changeSwarm(client, (spec) => withSettings(spec, flags));
  console.log(`Swarm initialized: current node (${id}) is now a manager.\n`);
  await printJoin(client, 'worker');
  console.log(
    "To add a manager to this swarm, run 'shoal swarm join-token manager' and follow the instructions.\n",
  );
  if (flags.autolock) await printUnlockKey(client);
}

type JoinRole = 'worker' | 'manager' | 'untrusted';

async function readToken(client: AgentClient, role: JoinRole): Promise<string> {
  const token = (await client.get('/swarm')).JoinTokens[role === 'manager' ? 'Manager' : 'Worker'];
  return role === 'untrusted' ? deriveUntrustedToken(token) : token;
}

async function printJoin(client: AgentClient, role: JoinRole): Promise<void> {
  const token = await readToken(client, role);
  const { NodeID, NodeAddr, RemoteManagers } = (await client.get('/info')).Swarm;
  const own = RemoteManagers?.find((manager) => manager.NodeID === NodeID);
  const address = own?.Addr ?? `${NodeAddr}:${CONTROL_PORT}`;
  console.log(
    `To add ${role === 'untrusted' ? 'an untrusted worker' : `a ${role}`} to this swarm, run the following command:\n`,
  );
  console.log(`    shoal swarm join --token ${token} ${address}\n`);
}

/** The classic Swarm's node groups share `join` and `leave` with the swarm. */
interface ClassicCommands {
  isDiscovery(address: string): boolean;
  joinGroup(discovery: string, flags: SocketFlags<never, 'addr'>): Promise<void>;
  leaveGroup(discovery: string, flags: SocketFlags): Promise<void>;
  addClassicCommands(swarm: ShoalCommand): void;
}

async function join(
  address: string,
  flags: FlagValues<typeof JOIN_FLAGS>,
  classic: ClassicCommands,
): Promise<void> {
  if (classic.isDiscovery(address)) return classic.joinGroup(address, flags);
  if (flags.token === undefined)
    throw usage("--token is required: get it with 'shoal swarm join-token' on a manager");
  const client = createAgentClient(flags);
  await client.call('POST', '/swarm/join', {
    ...entryJson(flags),
    RemoteAddrs: [/:\d+$/.test(address) ? address : `${address}:${CONTROL_PORT}`],
    JoinToken: flags.token,
  });
  const info = await client.get('/info');
  for (const warning of info.Warnings ?? []) console.error(warning);
  console.log(
    `This node joined a swarm as a ${info.Swarm.ControlAvailable ? 'manager' : 'worker'}.`,
  );
}

async function leave(
  group: string | undefined,
  flags: SwarmFlags,
  classic: ClassicCommands,
): Promise<void> {
  if (group !== undefined) return classic.leaveGroup(group, flags);
  await createAgentClient(flags).call('POST', `/swarm/leave?force=${flags.force ? 1 : 0}`);
  console.log('Node left the swarm.');
}

async function joinToken(role: string, flags: SwarmFlags): Promise<void> {
  if (role !== 'worker' && role !== 'manager' && role !== 'untrusted')
    throw usage(
      `the role must be worker or manager, not '${role}'; untrusted selects the token for untrusted workers`,
    );
  const client = createAgentClient(flags);
  if (flags.rotate) {
    const which = role === 'manager' ? 'rotateManagerToken' : 'rotateWorkerToken';
    await changeSwarm(client, (spec) => spec, which);
    if (!flags.quiet) console.log(`Successfully rotated ${role} join token.\n`);
  }
  if (!flags.quiet) return printJoin(client, role);
  console.log(await readToken(client, role));
}

async function update(flags: UpdateFlags): Promise<void> {
  const { labelAdd, labelRm, requireEncryption: required, encryptNetwork: networks = [] } = flags;
  const hasLabels = labelAdd !== undefined || labelRm !== undefined;
  const hasEncryption = required !== undefined || networks.length > 0;
  const hasSpec = hasLabels || hasSettings(flags);
  if (!hasSpec && !hasEncryption) throw usage("nothing to update: see 'shoal swarm update --help'");
  const client = createAgentClient(flags);
  const locks = hasSpec && (await updateSpec(client, flags));
  // The second step may fail, and the user must not miss the key then.
  if (hasSpec)
    console.log(
      hasEncryption ? `${hasSettings(flags) ? 'Settings' : 'Labels'} updated.` : 'Swarm updated.',
    );
  if (locks) await printUnlockKey(client);
  if (!hasEncryption) return;
  await changeEncryption(client, { ...(required !== undefined && { required }), networks });
  console.log('Swarm updated.');
}

/** Returns whether the change has switched autolock on. */
async function updateSpec(client: AgentClient, flags: UpdateFlags): Promise<boolean> {
  let wasLocking = false;
  await changeSwarm(client, (spec) => {
    wasLocking = spec.EncryptionConfig?.AutoLockManagers === true;
    const Labels = labelsAfter(spec.Labels, flags.labelAdd, flags.labelRm);
    return withSettings({ ...spec, Labels }, flags);
  });
  return flags.autolock === true && !wasLocking;
}

async function unlockKey(flags: SwarmFlags): Promise<void> {
  const client = createAgentClient(flags);
  const readKey = async () => (await client.get('/swarm/unlockkey')).UnlockKey;
  if ((flags.rotate || flags.quiet) && (await readKey()) === '')
    throw specError('', "there is no unlock key: run 'shoal swarm update --autolock' first");
  if (flags.rotate) await changeSwarm(client, (spec) => spec, 'rotateManagerUnlockKey');
  if (flags.quiet) return console.log(await readKey());
  if (flags.rotate) console.log('Successfully rotated manager unlock key.\n');
  await printUnlockKey(client);
}

async function printUnlockKey(client: AgentClient): Promise<void> {
  const { UnlockKey } = await client.get('/swarm/unlockkey');
  console.log(
    UnlockKey === ''
      ? 'Autolock is disabled: managers start without an unlock key.'
      : `To unlock a manager after it restarts, run 'shoal swarm unlock' with this key:\n\n    ${UnlockKey}\n\nStore the key safely: without it no manager can be restarted.`,
  );
}

async function unlock(given: string | undefined, flags: SwarmFlags): Promise<void> {
  const key = given ?? (await askUser('Unlock key: ', true));
  if (key === '') throw usage('the unlock key is missing: type it, or pass it on standard input');
  await createAgentClient(flags).call('POST', '/swarm/unlock', { UnlockKey: key });
}

export function addSwarmCommands(program: ShoalCommand, classic: ClassicCommands): void {
  const swarm = program.command('swarm').description('Manage the swarm');
  addOptions(swarm.command('init'), INIT_FLAGS)
    .description('Initialize a swarm with this node as its first manager')
    .agentAction(init);
  addOptions(swarm.command('join'), JOIN_FLAGS)
    .argument(
      '<address>',
      'address of a manager (default port: 2377), or token://TOKEN to join a node group',
    )
    .description('Join a swarm as a worker or manager, or join a node group')
    .agentAction((address, flags) => join(address, flags, classic));
  swarm
    .command('leave')
    .argument('[group]', 'token://TOKEN to leave only this node group')
    .description('Leave the swarm, or a node group')
    .option('-f, --force', 'leave even if this node is a manager')
    .agentAction((group, flags) => leave(group, flags, classic));
  swarm
    .command('join-token')
    .argument('<role>', 'worker, manager or untrusted')
    .description('Print the join command and token for new workers, managers or untrusted workers')
    .option('--rotate', 'replace the token; those for worker and untrusted change together')
    .option('-q, --quiet', 'print only the token')
    .agentAction(joinToken);
  addOptions(swarm.command('update'), SWARM_UPDATE_FLAGS)
    .description(
      "Change the swarm's settings, its labels (defaults for services and secrets) or its encryption",
    )
    .agentAction(update);
  swarm
    .command('unlock-key')
    .description('Print or replace the unlock key of the managers')
    .option('--rotate', 'replace the key')
    .option('-q, --quiet', 'print only the key')
    .agentAction(unlockKey);
  swarm
    .command('unlock')
    .argument(
      '[key]',
      'unlock key (default: read from standard input, where other users cannot see it)',
    )
    .description('Unlock this manager after a restart')
    .agentAction(unlock);
  addCaCommand(swarm);
  classic.addClassicCommands(swarm.commandsGroup('Classic Swarm:'));
}
