import { AgentClient } from '../../src/cli/client/agent-client.ts';
import type { Lab } from '../../src/lab/lab.ts';
import type { PathStatus } from '../../src/model/path-status.ts';
import { outputOf } from './run.ts';
import { until } from './until.ts';

export type Transport = PathStatus['transport'];

const CHANGE_MS_MAX = 60_000;

/** Blocks as much of node2's data port as leaves `transport` the best one between node1 and node2. */
export async function blockAllBetterThan(lab: Lab, transport: Transport): Promise<void> {
  if (transport === 'vxlan') return;
  const match = {
    // VXLAN leaves from other source ports, for which a NAT has no mapping.
    udp: 'udp sport != 4789',
    relay: `ip saddr ${lab.node('node1').address}`,
    tcp: '',
  }[transport];
  const chain = `chain input { type filter hook input priority 0; udp dport 4789 ${match} drop; }`;
  await outputOf(lab.commandIn('node2', ['nft', `table inet blocked { ${chain}; }`]));
}

const FIRST_TWO = ['node1', 'node2'];

/** Returns the transport from each of `nodes` to each other one, as their agents report it. */
export async function readTransports(lab: Lab, nodes: readonly string[] = FIRST_TWO) {
  const read = async (node: string) => {
    const status = await new AgentClient(lab.node(node).socket).call('GET', '/shoal/v1/status');
    const { paths = [] } = status;
    return nodes
      .filter((peer) => peer !== node)
      .map((peer) => paths.find(({ hostname }) => hostname === peer)?.transport ?? 'none');
  };
  return (await Promise.all(nodes.map(read))).flat();
}

/** Waits until `nodes` all send to each other by `transport`. */
export async function untilTransport(
  lab: Lab,
  transport: Transport,
  signal?: AbortSignal,
  nodes: readonly string[] = FIRST_TWO,
): Promise<void> {
  let used: readonly unknown[] = [];
  const explain = () => `the nodes use ${used.join(', ')}`;
  const wait = { timeoutMs: CHANGE_MS_MAX, pollMs: 200, signal, explain };
  await until(`a path by ${transport}`, wait, async () => {
    used = await readTransports(lab, nodes);
    return used.every((one) => one === transport);
  });
}
