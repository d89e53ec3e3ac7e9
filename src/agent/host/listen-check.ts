/** Predicts whether an agent could open its ports, while the agent that it would replace still has them open. */
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { type AddressInfo, createServer, isIP } from 'node:net';
import { join } from 'node:path';
import { attempt } from '../../base/attempt.ts';
import { defer } from '../../base/defer.ts';
import { errorCode, errorMessage } from '../../base/error.ts';
import { formatHostPort } from '../../base/host-port.ts';
import { findPortHolder, listListeners, listSocketInodes } from '../../base/io/port-holder.ts';
import { gossipBindAddress } from './addresses.ts';
import type { AgentConfig } from './config.ts';
import { lockHolder } from './data-dir.ts';
import { ownAddresses } from './interfaces.ts';
import { STATE_FILE, StateFile } from './state-file.ts';

interface Listener {
  readonly option: string;
  readonly protocol: 'tcp' | 'udp';
  readonly host: string;
  readonly port: number;
}

function listenersOf(config: AgentConfig): Listener[] {
  const swarm = attempt(() => new StateFile(join(config.dataDir, STATE_FILE)).swarm);
  const gossip = swarm && {
    host: gossipBindAddress(swarm, ownAddresses()),
    port: config.gossipPort,
  };
  const proxyPort = config.transfers?.pullProxyPort;
  const rows = [
    ['metrics-address', 'tcp', config.metricsAddress],
    ['pull-proxy-port', 'tcp', proxyPort && { host: '127.0.0.1', port: proxyPort }],
    ['tcp-address', 'tcp', config.tcpAddress],
    ['tls-address', 'tcp', config.tls?.address],
    ['classic-address', 'tcp', config.classic?.address],
    ['gossip-port', 'tcp', gossip],
    ['gossip-port', 'udp', gossip],
  ] as const;
  return rows.flatMap(([option, protocol, address]) =>
    address ? { option, protocol, ...address } : [],
  );
}

/** Opens and closes a socket. @returns The IP address that `host` resolved to. */
async function tryBind({ protocol, host, port }: Listener): Promise<string> {
  const socket =
    protocol === 'tcp'
      ? createServer().listen(port, host)
      : createSocket(isIP(host) === 6 ? 'udp6' : 'udp4').bind(port, host);
  using _socket = defer(() => socket.close());
  await once(socket, 'listening');
  return (socket.address() as AddressInfo).address;
}

/** Whether a socket of the agent on `host` also occupies `address`. */
const covers = (host: string, address: string) =>
  host === address || host === '::' || (host === '0.0.0.0' && isIP(address) === 4);

/** Describes the process that would still occupy the port after the sockets in `released` have closed. */
async function findRival(
  listener: Listener,
  released: ReadonlySet<string>,
): Promise<string | undefined> {
  const { protocol, host, port } = listener;
  const sockets = [...listListeners(protocol, port)];
  // If the old agent has the port too, a failed bind proves nothing, and only the addresses can tell.
  const isShared = sockets.some(([inode]) => released.has(inode));
  const rivals = sockets.filter(
    ([inode, address]) => !released.has(inode) && (!isShared || covers(host, address)),
  );
  if (rivals.length === 0 || (await tryBind(listener).catch(errorCode)) !== 'EADDRINUSE')
    return undefined;
  return findPortHolder(protocol, port, new Map(rivals)).text;
}

/** Returns the cause and remedy for each address on which an agent could not listen on this host now. */
export async function findListenProblems(config: AgentConfig): Promise<string[]> {
  // Unknown if this user may not inspect the running agent. Ports are then not checked, because its own would seem taken.
  const released = attempt(() => {
    const pid = lockHolder(config.dataDir);
    if (pid === undefined) return new Set<string>();
    const inodes = listSocketInodes(pid);
    return inodes.length > 0 ? new Set(inodes) : undefined;
  });
  const problems: string[] = [];
  const planned: Listener[] = [];
  for (const listener of listenersOf(config)) {
    const { option, protocol, port } = listener;
    const subject = `${option} ${formatHostPort({ address: listener.host, port })}`;
    const host = await tryBind({ ...listener, port: 0 }).catch((error) => {
      const cause =
        errorCode(error) === 'EADDRNOTAVAIL'
          ? 'this host has no such address'
          : errorMessage(error);
      problems.push(`cannot listen on ${subject} (${cause}): choose an address of this host`);
    });
    if (!host || port === 0) continue;
    const twin = planned.find(
      (one) =>
        one.protocol === protocol &&
        one.port === port &&
        (covers(one.host, host) || covers(host, one.host)),
    );
    const resolved = { ...listener, host };
    planned.push(resolved);
    const user = twin?.option ?? (released && (await findRival(resolved, released)));
    if (user) problems.push(`${subject} is in use by ${user}: choose another port`);
  }
  return problems;
}
