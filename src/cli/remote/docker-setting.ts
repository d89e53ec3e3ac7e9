// On a laptop, DOCKER_HOST and docker's contexts usually name the local container engine, which is often stopped.
// This file tells such a setting from one that leads to an agent.
import { request } from 'node:http';
import { attempt } from '../../base/attempt.js';
import { chooseAddress, parseAgentAddress, SOCKET_DEFAULT } from '../client/address.js';
import { AgentClient } from '../client/agent-client.js';
import { isAgent } from '../client/dialer.js';
import type { CliError } from '../error.js';

const PING_MS_MAX = 10_000;

/** `unknown` is a socket that hangs, resets the connection or denies access, all of which an agent's can do too. */
export function identifySocket(socketPath: string) {
  return new Promise<'agent' | 'engine' | 'absent' | 'unknown'>((resolve) => {
    const ping = request({ socketPath, path: '/_ping', agent: false, timeout: PING_MS_MAX });
    ping.on('timeout', () => ping.destroy());
    ping.on('error', ({ code = '' }: NodeJS.ErrnoException) =>
      resolve(['ENOENT', 'ECONNREFUSED', 'ENOTSOCK'].includes(code) ? 'absent' : 'unknown'),
    );
    ping.end().on('response', (response) => {
      resolve(isAgent(response) ? 'agent' : 'engine');
      response.destroy();
    });
  });
}

/**
 * Says whether docker's settings are known to lead to no agent. Call it only on a machine that is not a node and has no
 * setting of Shoal's own.
 *
 * @param onDoubt Gets the reason if the user may have meant another swarm, as with a forwarded socket whose tunnel is down.
 */
export async function leadsToNoAgent(onDoubt: (reason: string) => void): Promise<boolean> {
  const { env } = process;
  const variable = ['DOCKER_HOST', 'DOCKER_CONTEXT'].find((name) => env[name]?.trim());
  const address = chooseAddress(undefined, env);
  if (address === SOCKET_DEFAULT && variable !== 'DOCKER_HOST') return true;
  const endpoint = attempt(() => parseAgentAddress(address, env));
  if (endpoint?.kind === 'unix') {
    const server = await identifySocket(endpoint.path);
    if (server === 'agent' || server === 'unknown') return false;
    const setting = variable ?? `docker's context ${endpoint.context}`;
    if (variable || server === 'absent') onDoubt(`${setting} has no agent at ${endpoint.path}`);
    return true;
  }
  if (variable) return false;
  if (endpoint === undefined) {
    onDoubt("docker's current context is missing or invalid");
    return true;
  }
  // The dialer rejects a plain engine with CLI_USAGE. A remote host that is silent may be another swarm.
  return new AgentClient(address, 2 * PING_MS_MAX).call('GET', '/_ping').then(
    () => false,
    (error: CliError) => error.code === 'CLI_USAGE',
  );
}
