// On a laptop, DOCKER_HOST and docker's contexts usually name the local container engine, which is often stopped. Only
// such a setting may be passed over. Any other may be meant for a swarm, such as a forwarded socket whose tunnel is down.
import { request } from 'node:http';
import type { Duplex } from 'node:stream';
import { attempt } from '../../base/attempt.ts';
import { PendingSocket } from '../../base/io/pending-socket.ts';
import { quoteWords } from '../../base/shell-words.ts';
import {
  addressOfContext,
  CONTEXT_SCHEME,
  chooseAddress,
  NODE_FOLDERS,
  parseAgentAddress,
  SOCKET_DEFAULT,
} from '../client/address.ts';
import { AgentClient } from '../client/agent-client.ts';
import { CONNECT_MS_MAX, createDialer, isAgent } from '../client/dialer.ts';
import { joinSession, SshConnection } from '../client/ssh.ts';
import type { SshDestination } from '../client/ssh-words.ts';
import { usage } from '../error.ts';

/** The sockets of Docker and podman, rootless too, and of Docker Desktop, OrbStack, Rancher Desktop, Colima and Lima. */
const ENGINE_PATHS = [
  /^(?:\/var)?\/run\/(?:user\/\d+\/)?(?:docker|podman\/podman)\.sock$/,
  /\/\.(?:docker\/(?:run|desktop)|orbstack\/run|rd)\/docker(?:-cli)?\.sock$/,
  /\/com\.docker\.docker\/Data\/docker(?:\.raw|-cli)?\.sock$/,
  /\/\.?(?:colima(?:\/[^/]{1,64})?|lima\/[^/]{1,64}\/sock)\/docker\.sock$/,
  /\/podman\/(?:machine\/(?:[^/]{1,64}\/)?podman|podman-machine-[^/]{1,64})\.sock$/,
];
/** The contexts that these products create. */
const ENGINE_CONTEXTS = ['desktop-linux', 'rootless', 'orbstack', 'rancher-desktop', 'colima'];

/** Returns whether a local engine usually listens at this address. */
export function isEngineAddress(address: string): boolean {
  const endpoint = attempt(() => parseAgentAddress(address, process.env));
  if (endpoint !== undefined && endpoint.kind !== 'unix') return false;
  return (
    ENGINE_CONTEXTS.some((name) => address === CONTEXT_SCHEME + name) ||
    ENGINE_PATHS.some((pattern) => pattern.test(endpoint?.path ?? ''))
  );
}

type Server = 'agent' | 'engine' | 'docker-swarm' | 'absent' | 'unknown';

/** `unknown` hangs, resets the connection, denies access or is a proxy that reports an error: an agent may be behind it. */
export async function identifyServer(address: string): Promise<Server> {
  const endpoint = attempt(() => parseAgentAddress(address, process.env));
  if (endpoint === undefined) return 'absent';
  // Without a path, SSH leads to the agent's socket, so no login is needed to tell.
  if (endpoint.kind === 'ssh' && endpoint.path === SOCKET_DEFAULT) return 'unknown';
  return pingServer(() => createDialer(endpoint, {}).connect());
}

/** Connects as docker does, which needs no Shoal on the host. Without a path, a node's address stands for its agent. */
async function isSshEngine(destination: SshDestination, path: string): Promise<boolean> {
  const script =
    path === SOCKET_DEFAULT
      ? [...NODE_FOLDERS.map((dir) => `[ ! -e ${dir} ]`), 'docker system dial-stdio'].join(' && ')
      : quoteWords(['docker', '--host', `unix://${path}`, 'system', 'dial-stdio']);
  const ssh = new SshConnection(destination, { mayReuse: true });
  const server = await pingServer(() => new PendingSocket(ssh.start(script).then(joinSession)));
  ssh.close();
  return server === 'engine';
}

function pingServer(createConnection: () => Duplex): Promise<Server> {
  return new Promise((resolve) => {
    const ping = request({ path: '/_ping', createConnection });
    ping.setTimeout(CONNECT_MS_MAX, () => ping.destroy());
    ping.on('error', ({ code = '' }: NodeJS.ErrnoException) =>
      resolve(['ENOENT', 'ECONNREFUSED', 'ENOTSOCK'].includes(code) ? 'absent' : 'unknown'),
    );
    ping.end().on('response', (response) => {
      const { server, swarm } = response.headers;
      if (isAgent(response)) resolve('agent');
      else if (!/^(?:Docker|Libpod)\//.test(String(server))) resolve('unknown');
      else resolve(String(swarm).startsWith('active') ? 'docker-swarm' : 'engine');
      response.destroy();
    });
  });
}

/** Returns `undefined` unless the address is recognizably a plain engine's. */
async function findEngine(address: string): Promise<'running' | 'stopped' | undefined> {
  const server = await identifyServer(address);
  if (server === 'engine') return 'running';
  if (!isEngineAddress(address)) return undefined;
  if (server === 'docker-swarm') return 'running';
  return server === 'absent' ? 'stopped' : undefined;
}

/**
 * Returns whether docker's settings are absent, or name a plain engine. Call it only without a setting of Shoal's own.
 *
 * @param note Gets the reason, unless the current context merely names a running engine.
 */
export async function namesNoSwarm(note: (reason: string) => void = () => {}): Promise<boolean> {
  const { env } = process;
  const variable = ['DOCKER_HOST', 'DOCKER_CONTEXT'].find((name) => env[name]?.trim());
  const address = chooseAddress(undefined, env);
  if (address === SOCKET_DEFAULT && variable !== 'DOCKER_HOST') return true;
  if (variable && attempt(() => parseAgentAddress(address, env))?.kind !== 'unix') return false;
  const engine = await findEngine(address);
  if (engine === 'stopped' || (engine && variable))
    note(`${variable ?? "docker's context"} names a ${engine} container engine`);
  return engine !== undefined;
}

/**
 * A node uses its own agent despite DOCKER_CONTEXT, which is safe only if that names an engine or the node's swarm.
 *
 * @throws CliError CLI_USAGE otherwise.
 */
export async function checkIgnoredContext(name: string): Promise<void> {
  const address = addressOfContext(name);
  const endpoint = parseAgentAddress(address, process.env);
  if (endpoint.kind === 'unix' && endpoint.path === SOCKET_DEFAULT) return;
  if (endpoint.kind === 'ssh' && (await isSshEngine(endpoint.destination, endpoint.path))) return;
  if (await findEngine(address)) return;
  const [own, named] = await Promise.all(
    [SOCKET_DEFAULT, address].map((one) =>
      new AgentClient(one, 2 * CONNECT_MS_MAX)
        .call('GET', '/shoal/v1/status')
        .catch(() => undefined),
    ),
  );
  if (named?.members?.some(({ id }) => id === own?.node)) return;
  throw usage(
    `DOCKER_CONTEXT=${name} leads neither to a plain container engine nor to this node's swarm: pass '--context ${name}' before the command to use that context, or set SHOAL_SOCKET=${SOCKET_DEFAULT} for this node`,
  );
}
