import { once } from 'node:events';
import { type AddressInfo, Socket } from 'node:net';
import { setTimeout as delay } from 'node:timers/promises';
import { errorMessage } from '../base/error.ts';
import { joinStreams } from '../base/io/join-streams.ts';
import { resetSocket } from '../base/io/reset-socket.ts';
import { listenLocally, parsePortPair } from '../cli/port-forward/command.ts';
import { enterNetns, openTcpClientInNetns } from '../dataplane/io/index.ts';
import { type LabNode, labStateError } from './state.ts';
import { netnsExists, netnsPath } from './tools.ts';

const LOOPBACK = '127.0.0.1';
const CONNECTIONS_MAX = 4096;
const CONNECT_TIMEOUT_MS = 30_000;
const WATCH_INTERVAL_MS = 200;

/**
 * Forwards loopback ports of this machine to a node's published ports, until a signal arrives or the lab is removed.
 * Connections pass through the node's load balancer, so they experience partitions as its clients would.
 */
export async function forwardPorts(node: LabNode, ports: readonly string[]): Promise<void> {
  const pairs = ports.map(parsePortPair);
  if (!netnsExists(node.netns))
    throw labStateError(`${node.name} is not running: use 'shoal lab up' to start it`);
  if (process.getuid?.() !== 0) throw labStateError('only root can enter this lab: run as root');
  const lines: string[] = [];
  for (const { local, remote } of pairs) {
    const server = await listenLocally(LOOPBACK, local, (client) => relay(client, node, remote));
    server.maxConnections = CONNECTIONS_MAX;
    const { port } = server.address() as AddressInfo;
    lines.push(`Forwarding ${LOOPBACK}:${port} to port ${remote} of ${node.name}`);
  }
  // In a rootless lab, the thread could not return to the machine's namespace after opening a socket on the node. So it
  // leaves that namespace permanently; the listeners stay there.
  enterNetns(netnsPath(node.netns));
  console.log(lines.join('\n'));
  await Promise.race([once(process, 'SIGINT'), once(process, 'SIGTERM'), untilRemoved(node)]);
}

async function untilRemoved(node: LabNode): Promise<void> {
  while (netnsExists(node.netns)) await delay(WATCH_INTERVAL_MS);
}

async function relay(client: Socket, node: LabNode, port: number): Promise<void> {
  client.on('error', () => client.destroy());
  let upstream: Socket | undefined;
  try {
    const fd = openTcpClientInNetns(netnsPath(node.netns), node.address);
    upstream = new Socket({ fd, readable: true, writable: true, allowHalfOpen: true });
    const signal = AbortSignal.timeout(CONNECT_TIMEOUT_MS);
    await once(upstream.connect({ host: node.address, port }), 'connect', { signal });
    joinStreams(client, upstream.setNoDelay(), (side) => resetSocket(side as Socket));
  } catch (error) {
    console.error(
      `connection to port ${port} of ${node.name} failed (${errorMessage(error)}): 'shoal service ls' shows the published ports`,
    );
    upstream?.destroy();
    resetSocket(client);
  }
}
