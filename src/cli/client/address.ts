// An address says where the agent is: the path of a unix socket, `ssh://…`, `tcp://…`, or `context://NAME` for a context of docker.
import { existsSync } from 'node:fs';
import { splitHostPort } from '../../base/host-port.ts';
import { usage } from '../error.ts';
import {
  readContext,
  readCurrentContext,
  type TlsFiles,
  tlsOfVariables,
} from './docker-context.ts';
import { formatDestination, parseDestination, type SshDestination } from './ssh-words.ts';

export const SOCKET_DEFAULT = '/run/shoal/docker.sock';
export const CONTEXT_SCHEME = 'context://';
/** One of these exists on a node, also while its agent is down. */
export const NODE_FOLDERS = ['/run/shoal', '/var/lib/shoal'];
const VARIABLES = ['SHOAL_SOCKET', 'SHOAL_HOST', 'DOCKER_HOST', 'DOCKER_CONTEXT'];

export type AgentEndpoint = { readonly context?: string } & (
  | { readonly kind: 'unix'; readonly path: string }
  | { readonly kind: 'ssh'; readonly destination: SshDestination; readonly path: string }
  | {
      readonly kind: 'tcp';
      readonly host: string;
      readonly port: number;
      readonly tls: TlsFiles | undefined;
    }
);

/**
 * Returns the address from the flag, the environment or docker's current context.
 *
 * A node does not follow docker's context, which often names an engine elsewhere: its commands are meant for its own agent.
 */
export function chooseAddress(
  flag: string | undefined,
  env: NodeJS.ProcessEnv,
  isNode = isNodeMachine,
): string {
  const socket = flag || env['SHOAL_SOCKET'];
  if (socket) return socket.replace(/^unix:\/\//, '');
  for (const name of ['SHOAL_HOST', 'DOCKER_HOST']) {
    const host = env[name]?.trim();
    if (host) return checkHost(name, host);
  }
  if (isNode()) return SOCKET_DEFAULT;
  return addressOfContext(env['DOCKER_CONTEXT']?.trim() || readCurrentContext(env));
}

/** Returns the addresses in `ssh://a,ssh://b`, or `undefined` for a single one. @throws CliError CLI_USAGE */
export function splitManagerList(address: string): string[] | undefined {
  const urls = address.split(/, ?(?=ssh:\/\/)/i).map((url) => url.trim());
  if (urls.length === 1) return undefined;
  if (urls.every((url) => parseAgentAddress(url, {}).kind === 'ssh')) return [...new Set(urls)];
  throw usage('a list of managers can have only ssh:// addresses');
}

export const isNodeMachine = (): boolean => NODE_FOLDERS.some(existsSync);

export const hasShoalVariable = (env: NodeJS.ProcessEnv): boolean =>
  Boolean(env['SHOAL_SOCKET'] || env['SHOAL_HOST']?.trim());

/** Says whether only docker's current context could name an agent. */
export const hasNoAgentSetting = (env: NodeJS.ProcessEnv): boolean =>
  !VARIABLES.some((name) => env[name]?.trim()) && !isNodeMachine();

export const addressOfContext = (name: string | undefined): string =>
  name === undefined || name === 'default' ? SOCKET_DEFAULT : CONTEXT_SCHEME + name;

/** Returns the address for a URL. @param source The flag or variable that holds it. */
export function checkHost(source: string, url: string): string {
  if (/^(?:unix:\/\/\/|(?:ssh|tcp|context):\/\/)./i.test(url))
    return url.replace(/^unix:\/\//i, '');
  throw usage(
    `${source} must be ssh://USER@HOST, tcp://HOST:PORT or unix:///PATH, not '${url.replace(/:[^:@/]*@/, '@')}'`,
  );
}

/** @throws CliError CLI_USAGE */
export function parseAgentAddress(address: string, env: NodeJS.ProcessEnv): AgentEndpoint {
  if (!address.toLowerCase().startsWith(CONTEXT_SCHEME))
    return parseUrl(address, () => tlsOfVariables(env));
  const context = address.slice(CONTEXT_SCHEME.length);
  const { host, tls } = readContext(context, env);
  return {
    ...parseUrl(checkHost(`the host of docker's context ${context}`, host), () => tls),
    context,
  };
}

function parseUrl(address: string, findTls: () => TlsFiles | undefined): AgentEndpoint {
  const [, scheme, authority = '', path = ''] = /^(\w+):\/\/([^/]*)(\/.*)?$/s.exec(address) ?? [];
  if (scheme === undefined) return { kind: 'unix', path: address };
  if (scheme.toLowerCase() === 'ssh') {
    const destination = parseDestination(authority);
    return { kind: 'ssh', destination, path: path.length > 1 ? path : SOCKET_DEFAULT };
  }
  const { address: host = '', port } = splitHostPort(authority) ?? {};
  if (scheme.toLowerCase() !== 'tcp' || !/^[\w.:%-]+$/.test(host) || path.length > 1)
    throw usage(`'${address}' is not the path of a socket, ssh://USER@HOST or tcp://HOST:PORT`);
  const tls = findTls();
  return { kind: 'tcp', host, port: port ?? (tls ? 2376 : 2375), tls };
}

export const isOnThisHost = (address: string): boolean =>
  parseAgentAddress(address, process.env).kind === 'unix';

/** Returns `env` with the variables that lead both `shoal` and `docker` to the agent at `address`. */
export function environmentFor(address: string, env: NodeJS.ProcessEnv): NodeJS.ProcessEnv {
  const { DOCKER_CONTEXT: _context, DOCKER_HOST: _host, ...rest } = env;
  const endpoint = parseAgentAddress(address, env);
  const shoal = { ...rest, SHOAL_SOCKET: address };
  if (endpoint.kind === 'ssh')
    // Without the path, docker would reach that host's engine.
    return { ...shoal, DOCKER_HOST: formatSshAddress(endpoint.destination) + endpoint.path };
  if (endpoint.context !== undefined) return { ...shoal, DOCKER_CONTEXT: endpoint.context };
  return { ...shoal, DOCKER_HOST: endpoint.kind === 'unix' ? `unix://${address}` : address };
}

export const formatSshAddress = (destination: SshDestination): string =>
  `ssh://${formatDestination(destination)}`;
