import { randomBytes } from 'node:crypto';
import { resolve } from 'node:path';
import { parseHostPort } from '../../base/host-port.ts';
import type { ListenAddress } from '../../base/ip-address.ts';
import type { ShoalCommand } from '../../cli/command-tree.ts';
import { CliError, usage } from '../../cli/error.ts';
import {
  addOptions,
  createAgentClient,
  type FlagValues,
  type SocketFlags,
} from '../../cli/flags.ts';

const TOKEN_BYTES = 16;
const MANAGE_PORT = 3376;

const MANAGE_FLAGS = [
  ['-H, --host <address>', 'listen address', `tcp://0.0.0.0:${MANAGE_PORT}`],
  ['--strategy <strategy>', 'placement strategy: spread, binpack or random', 'spread'],
  ['--no-tls', 'serve without TLS, only on a loopback address'],
  ['--tlsverify', 'ignored: client certificates are always required with TLS'],
  ['--tlscacert <file>', "CA that issues client certificates (default: the swarm's CA)"],
  ['--tlscert <file>', "server certificate (default: issued by the swarm's CA)"],
  ['--tlskey <file>', 'private key of --tlscert'],
] as const;

export const isDiscovery = (text: string): boolean => text.includes('://');

/** Prints only the token to standard output, for scripts. */
function create(): void {
  console.log(randomBytes(TOKEN_BYTES).toString('hex'));
  console.error(
    "To add a node of this swarm to the group, run 'shoal swarm join --addr ADDRESS:PORT token://TOKEN' on it.",
  );
}

/** `shoal swarm join … token://TOKEN`. */
export async function joinGroup(
  discovery: string,
  flags: SocketFlags<never, 'addr'>,
): Promise<void> {
  const body = { discovery, address: flags.addr ?? '' };
  const { address } = await createAgentClient(flags).call('POST', '/shoal/v1/discovery/join', body);
  console.log(`This node joined ${discovery} as ${address}.`);
}

export async function leaveGroup(discovery: string, flags: SocketFlags): Promise<void> {
  await createAgentClient(flags).call('POST', '/shoal/v1/discovery/leave', { discovery });
  console.log(`This node left ${discovery}.`);
}

async function list(discovery: string, flags: SocketFlags): Promise<void> {
  const client = createAgentClient(flags);
  const addresses = await client.call('POST', '/shoal/v1/discovery/list', { discovery });
  for (const address of addresses) console.log(address);
}

/** Serves the classic endpoint for as long as this command runs: the agent closes it with the connection. */
async function manage(discovery: string, flags: FlagValues<typeof MANAGE_FLAGS>): Promise<void> {
  const { host, port } = parseHost(flags.host);
  const files = { ca: flags.tlscacert, cert: flags.tlscert, key: flags.tlskey };
  const given = Object.values(files).filter((file) => file !== undefined);
  if (given.length !== 0 && given.length !== 3)
    throw usage('pass --tlscacert, --tlscert and --tlskey together, or none of them');
  const paths = Object.entries(files).map(([name, file]) => [name, file && resolve(file)]);
  const body = {
    host,
    port,
    discovery,
    strategy: flags.strategy,
    plain: flags.tls === false,
    files: given.length === 0 ? undefined : Object.fromEntries(paths),
  };
  const client = createAgentClient(flags);
  await new Promise<void>((onClose, reject) => {
    client.hold('/shoal/v1/manage', body, onClose).then((answer) => {
      console.log(`Listening for HTTP addr=${host}:${(answer as ListenAddress).port} proto=tcp`);
    }, reject);
  });
  const socket = client.socketPath;
  throw new CliError(
    { code: 'CLI_UNREACHABLE', socket },
    "the agent closed the connection: see 'shoal status', and repeat the command",
  );
}

/** `tcp://0.0.0.0:3376`, `:3376`. */
function parseHost(text: string): ListenAddress {
  const parsed = parseHostPort(text.replace(/^tcp:\/\//, ''), '0.0.0.0');
  if (parsed === undefined) throw usage(`--host must be tcp://ADDRESS:PORT, not '${text}'`);
  return { host: parsed.address, port: parsed.port };
}

export function addClassicCommands(swarm: ShoalCommand): void {
  swarm
    .command('create')
    .description('Create a node group and print its token (classic Swarm)')
    .action(create);
  swarm
    .command('list')
    .argument('<discovery>', 'token://TOKEN')
    .description('List the nodes of a node group (classic Swarm)')
    .agentAction(list);
  addOptions(swarm.command('manage'), MANAGE_FLAGS)
    .argument('[discovery]', 'token://TOKEN to include only the nodes of this group', '')
    .description(
      'Serve all engines of the swarm as one Docker endpoint until interrupted (classic Swarm)',
    )
    .notes('To serve the endpoint permanently, start the agent with --classic-address.')
    .examples(
      'shoal swarm manage                                 # then: docker -H tcp://MANAGER:3376 --tlsverify info',
      'shoal swarm manage --strategy binpack token://TOKEN',
      'shoal swarm manage --no-tls -H tcp://127.0.0.1:3376',
    )
    .agentAction(manage);
}
