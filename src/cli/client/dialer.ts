// A dialer opens connections to the agent at one address, and explains their failures.

import { once } from 'node:events';
import { type IncomingMessage, request } from 'node:http';
import { connect } from 'node:net';
import type { Duplex } from 'node:stream';
import { ROUND_TRIP_MS_MAX } from '../../base/io/dial-host.ts';
import { PendingSocket } from '../../base/io/pending-socket.ts';
import { CliError, usage } from '../error.ts';
import { type AgentEndpoint, parseAgentAddress } from './address.ts';
import { nameOtherManagers } from './known-swarms.ts';
import type { SshSettings } from './ssh.ts';
import { formatDestination } from './ssh-words.ts';
import { explainUnreachable } from './unreachable.ts';

/** Time to connect to a TCP address, and to get the response to a ping. */
export const CONNECT_MS_MAX = 10 * ROUND_TRIP_MS_MAX;

export type AgentConnection = Duplex & { setTimeout(ms: number): unknown };

export interface AgentDialer {
  /** The connection can be half-closed. */
  connect(): AgentConnection;
  /** Returns the cause of a connection's error, and the remedy. */
  explain(error: NodeJS.ErrnoException): string | Promise<string>;
}

type EndpointOf<Kind> = Extract<AgentEndpoint, { kind: Kind }>;

/** All clients of an address share its dialer, and so its login. */
const dialers = new Map<string, AgentDialer>();

/** @param ssh These apply if this is the first use of the address. @throws CliError CLI_USAGE */
export function dialerOf(address: string, ssh: SshSettings = {}): AgentDialer {
  const known = dialers.get(address);
  if (known !== undefined) return known;
  const endpoint = parseAgentAddress(address, process.env);
  const plain = createDialer(endpoint, ssh);
  const name = endpoint.context === undefined ? address : `docker's context ${endpoint.context}`;
  const mayBeEngine = endpoint.context !== undefined || endpoint.kind === 'tcp';
  const dialer = mayBeEngine ? onlyShoal(plain, name) : plain;
  dialers.set(address, dialer);
  return dialer;
}

export const useDialer = (address: string, dialer: AgentDialer) =>
  void dialers.set(address, dialer);

/** Makes later clients of `address` log in again, with these settings. */
export function renewDialer(address: string, ssh: SshSettings): void {
  dialers.delete(address);
  dialerOf(address, ssh);
}

/** Unlike `dialerOf`, this shares no login, and also connects to a plain engine. */
export function createDialer(endpoint: AgentEndpoint, ssh: SshSettings): AgentDialer {
  if (endpoint.kind === 'ssh') return sshDialer(endpoint, ssh);
  if (endpoint.kind === 'tcp') return tcpDialer(endpoint);
  const { path } = endpoint;
  return {
    connect: () => connect({ path, allowHalfOpen: true }),
    explain: (error) => explainUnreachable(path, error),
  };
}

function sshDialer({ destination, path }: EndpointOf<'ssh'>, settings: SshSettings): AgentDialer {
  const loaded = import('./ssh-tunnel.ts').then(
    ({ SshTunnel }) => new SshTunnel(destination, path, settings),
  );
  const name = formatDestination(destination);
  return {
    connect: () => new PendingSocket(loaded.then((tunnel) => tunnel.connect())),
    explain: async (error) => {
      const { TunnelRefusal } = await import('./tunnel.ts');
      const others = nameOtherManagers(destination);
      if (error instanceof TunnelRefusal) return `on ${name}: ${error.message}${others}`;
      return error instanceof CliError ? error.message + others : explainUnreachable(name, error);
    },
  };
}

function tcpDialer(endpoint: EndpointOf<'tcp'>): AgentDialer {
  const { tls } = endpoint;
  const open = async () =>
    (await import('./tcp-connection.ts')).openTcpConnection(endpoint, CONNECT_MS_MAX);
  return {
    connect: () => new PendingSocket(open()),
    explain: (error) => {
      const { code = '', message, reason } = error as typeof error & { reason?: string };
      if (code === 'PROXY_FAILED')
        return `${message}: to connect directly, add ${endpoint.host} to NO_PROXY`;
      const failed = `the request failed (${reason ?? (message || code)})`;
      if (!/^(?:ECONNRESET|EPIPE|HPE_|ERR_(?:SSL|TLS|OSSL)_)|CERT|SIGNATURE/.test(code))
        return `${failed}: check the address, and that the agent runs with --tls-address`;
      return tls
        ? `${failed}: check the address, and that ${tls.folder} has the files of 'shoal certificate'`
        : `${failed}: if that port has TLS, set DOCKER_TLS_VERIFY=1 and DOCKER_CERT_PATH`;
    },
  };
}

/** Docker's settings often lead to a plain engine, which would accept commands such as `stack rm` and `swarm init`. */
function onlyShoal(dialer: AgentDialer, name: string): AgentDialer {
  let checked: Promise<void> | undefined;
  const check = async () => {
    const ping = request({ path: '/_ping', createConnection: () => dialer.connect() });
    ping.setTimeout(CONNECT_MS_MAX, () => ping.destroy(new Error('no response')));
    const [response] = (await once(ping.end(), 'response')) as [IncomingMessage];
    response.resume().on('error', () => {});
    if (isAgent(response)) return;
    throw usage(
      `${name} points to a container engine, not to Shoal: set SHOAL_HOST=ssh://USER@HOST`,
    );
  };
  return {
    connect() {
      checked ??= check().catch((error) => {
        checked = undefined;
        throw error;
      });
      return new PendingSocket(checked.then(() => dialer.connect()));
    },
    explain: async (error) => `${name}: ${await dialer.explain(error)}`,
  };
}

export const isAgent = ({ headers }: IncomingMessage): boolean =>
  String(headers['server']).startsWith('Shoal/');
