/** Finds the ssh login of each node, for `SshKeys`. */
import { attempt } from '../base/attempt.ts';
import { printable } from '../base/printable.ts';
import { parseAgentAddress, SOCKET_DEFAULT } from '../cli/client/address.ts';
import type { AgentClient } from '../cli/client/agent-client.ts';
import type { NodeJson } from '../cli/client/docker-json.ts';
import { parseManagerUrl, readKnownSwarms } from '../cli/client/known-swarms.ts';
import { SshConnection } from '../cli/client/ssh.ts';
import { formatDestination } from '../cli/client/ssh-words.ts';
import { guessDestination } from '../cli/remote/default-swarm.ts';
import type { Host } from './host.ts';
import { type KeyHost, SshKeys } from './ssh-keys.ts';
import type { Swarm } from './swarm.ts';

/** @param connect Throws for a node without a usable address, which then fails like an unreachable one. */
function toKeyHost({ ID, Spec }: NodeJson, socket: string, connect: () => SshConnection): KeyHost {
  const ssh = attempt(connect);
  return {
    nodeId: ID,
    name: ssh ? formatDestination(ssh.destination) : ID,
    isManager: Spec.Role === 'manager',
    socket,
    ssh: ssh ?? { run: async (...args) => connect().run(...args) },
  };
}

/** For `node add`, which has logged in to `hosts` already. A failure is only a warning. */
export async function installSshKeys(
  swarm: Swarm,
  hosts: readonly Host[],
  print: (line: string) => void,
): Promise<void> {
  const connected = [...hosts, ...(swarm.host ? [swarm.host] : [])];
  const all = (await swarm.nodes()).flatMap((node) => {
    const own = connected.find(({ nodeId }) => nodeId === node.ID);
    const host = own ?? connected[0];
    // After a rebuild, the address of a lost node may belong to somebody else.
    if (host === undefined || (!own && node.Status.State !== 'ready')) return [];
    return toKeyHost(node, host.facts.socket, () =>
      host.sshTo(own?.destination ?? swarm.destinationOf(node)),
    );
  });
  await new SshKeys(swarm.client, all, print).install({
    nodeIds: hosts.map(({ nodeId }) => nodeId),
  });
}

/** For commands that have only a manager's API. Progress goes to standard error. */
export async function openSshKeys(client: AgentClient): Promise<SshKeys> {
  const endpoint = parseAgentAddress(client.socketPath, process.env);
  const entry = endpoint.kind === 'ssh' ? endpoint.destination : undefined;
  const [nodes, { Swarm }] = await Promise.all([client.get('/nodes'), client.get('/info')]);
  const remembered = attempt(readKnownSwarms)?.flatMap(({ managers }) => managers);
  const destinationOf = (node: NodeJson) => {
    if (entry && node.ID === Swarm.NodeID) return entry;
    const known = remembered?.find(({ nodeId }) => nodeId === node.ID);
    return (known && parseManagerUrl(known)) ?? guessDestination(node, entry);
  };
  const socket = endpoint.kind === 'tcp' ? SOCKET_DEFAULT : endpoint.path;
  const hosts = nodes.map((node) =>
    toKeyHost(node, socket, () => new SshConnection(destinationOf(node))),
  );
  return new SshKeys(client, hosts, (line) => console.error(printable(line)));
}
