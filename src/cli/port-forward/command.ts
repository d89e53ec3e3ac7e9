import { once } from 'node:events';
import {
  type AddressInfo,
  BlockList,
  createServer,
  isIP,
  type Server,
  type Socket,
} from 'node:net';
import { formatHostPort } from '../../base/host-port.ts';
import { joinStreams } from '../../base/io/join-streams.ts';
import { resetSocket } from '../../base/io/reset-socket.ts';
import { printable } from '../../base/printable.ts';
import type { ShoalCommand } from '../command-tree.ts';
import { CliError, partial, toolFailed, usage } from '../error.ts';
import { addOptions, createAgentClient, type FlagValues } from '../flags.ts';
import { warn } from '../warn.ts';
import { TaskFollower } from './task-follower.ts';

/** A node takes as many from one manager. */
const CONNECTIONS_MAX = 128;

const FORWARD_FLAGS = [['--address <ip>', 'local address to listen on', '127.0.0.1']] as const;
type ForwardFlags = FlagValues<typeof FORWARD_FLAGS>;

export interface PortPair {
  /** 0 lets the kernel choose. */
  readonly local: number;
  readonly remote: number;
}

export function addPortForwardCommand(program: ShoalCommand): void {
  addOptions(program.command('port-forward'), FORWARD_FLAGS)
    .description('Forward local TCP ports to a task, on whichever node it runs')
    .argument(
      '<service[.slot]>',
      'a service, or one of its tasks by slot or node: web, web.2, web.node1',
    )
    .argument('<port...>', "LOCAL:PORT, or PORT for both; ':PORT' chooses a free local port")
    .notes(`The ports need not be published. The command runs until it is interrupted or the service is removed,
and follows the service when its task is replaced.`)
    .examples('shoal port-forward web 8080:80', 'shoal port-forward db.1 5432 :9187')
    .agentAction(portForward);
}

/** Parses `8080:80`, `80` or `:80`. @throws CliError CLI_USAGE */
export function parsePortPair(text: string): PortPair {
  const [, first, second] = /^(?:(\d{0,5}):)?(\d{1,5})(?:\/tcp)?$/.exec(text) ?? [];
  const [local, remote] = [Number(first ?? second), Number(second)];
  if (remote >= 1 && remote <= 65_535 && local <= 65_535) return { local, remote };
  throw usage(`'${text}' is not PORT or LOCAL:PORT, with TCP ports from 1 to 65535`);
}

async function portForward(target: string, ports: readonly string[], flags: ForwardFlags) {
  const pairs = ports.map(parsePortPair);
  const address = flags.address === 'localhost' ? '127.0.0.1' : flags.address;
  if (isIP(address) === 0) throw usage(`--address must be an IP address, not '${address}'`);
  const follower = new TaskFollower(createAgentClient(flags), target, ({ name, hostname }) =>
    tell(`new connections go to ${name} on ${hostname}`),
  );
  const { task, listening } = await follower.start();
  const stopped = Promise.race(
    ['SIGINT', 'SIGTERM', 'SIGHUP'].map((signal) => once(process, signal)),
  );
  const open = new Set<Socket>();
  const lines: string[] = [];
  for (const { local, remote } of pairs) {
    const server = await listenLocally(address, local, (client) =>
      relay(follower, open, client, remote),
    );
    const from = formatHostPort({ address, port: (server.address() as AddressInfo).port });
    lines.push(`Forwarding ${from} to port ${remote} of ${task.name} on ${task.hostname}`);
    if (listening.includes(remote)) continue;
    const others = listening.length === 0 ? '' : `; it listens on ${listening.join(', ')}`;
    warn(`${task.name} does not listen on port ${remote}${others}`, 'not_there_yet');
  }
  if (!isLoopback(address))
    warn(
      `anyone who can reach ${address} can use these ports without authentication`,
      'explicit_risk',
    );
  // Scripts wait for these lines, so they follow the last port that could fail.
  console.log(lines.map(printable).join('\n'));
  try {
    await Promise.race([stopped, follower.watchService(task)]);
    if (open.size > 0)
      throw partial([`the connections that were still open (${open.size}) have been reset`]);
  } finally {
    // When the process exits, the kernel would close them cleanly, which a client takes for the end of the data.
    for (const client of open) resetSocket(client);
  }
}

const tell = (text: string) => console.error(printable(text));

function isLoopback(address: string): boolean {
  const loopback = new BlockList();
  loopback.addSubnet('127.0.0.0', 8);
  loopback.addAddress('::1', 'ipv6');
  return loopback.check(address, isIP(address) === 6 ? 'ipv6' : 'ipv4');
}

async function relay(follower: TaskFollower, open: Set<Socket>, client: Socket, port: number) {
  client.on('error', () => client.destroy());
  if (open.size >= CONNECTIONS_MAX) {
    tell(`connection refused: ${CONNECTIONS_MAX} are open, so close some first`);
    return resetSocket(client);
  }
  open.add(client.once('close', () => open.delete(client)));
  try {
    const { task, stream } = await follower.connect(port, () => !client.destroyed);
    const endClient = async () => {
      if (client.destroyed || !(await follower.isCutOff(task))) return void client.end();
      tell(`connection to port ${port} was lost: ${task.hostname} is unreachable`);
      resetSocket(client);
    };
    joinStreams(
      client,
      stream,
      (side) => (side === client ? resetSocket(client) : side.destroy()),
      (side) => void (side === client ? endClient() : side.end()),
    );
  } catch (error) {
    if (!(error instanceof CliError)) throw error;
    tell(`connection to port ${port} failed: ${error.message}`);
    resetSocket(client);
  }
}

const WHY_NOT: Readonly<Record<string, string>> = {
  EADDRINUSE: "it is in use: choose another local port, or let ':PORT' find a free one",
  EACCES: 'only root may open a port below 1024: choose a higher local port',
  EADDRNOTAVAIL: 'this host does not have that address: correct --address',
};

/** @throws CliError CLI_TOOL_FAILED with a remedy. */
export async function listenLocally(
  host: string,
  port: number,
  accept: (client: Socket) => void,
): Promise<Server> {
  const server = createServer({ allowHalfOpen: true, noDelay: true, keepAlive: true }, accept);
  await once(server.listen({ host, port }), 'listening').catch((error: NodeJS.ErrnoException) => {
    const why = WHY_NOT[error.code ?? ''] ?? error.message;
    const message = `cannot listen on ${formatHostPort({ address: host, port })}, because ${why}`;
    throw toolFailed('port-forward', message);
  });
  return server.on('error', ({ message }) => tell(`a connection was not accepted: ${message}`));
}
