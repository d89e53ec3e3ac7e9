import { setTimeout as delay } from 'node:timers/promises';
import type { PathStatus } from '../../src/base/path-status.js';
import { AgentClient } from '../../src/cli/client/agent-client.js';
import type { Lab } from '../../src/cli/lab/lab.js';
import { outputOf } from './run.js';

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

/** Returns the path from node1 to node2 and the reverse one, as their agents report them. */
export function readPaths(lab: Lab): Promise<(PathStatus | undefined)[]> {
  const read = async (node: string, peer: string) => {
    const status = await new AgentClient(lab.node(node).socket).call('GET', '/shoal/v1/status');
    return (status as { paths: PathStatus[] }).paths.find(({ hostname }) => hostname === peer);
  };
  return Promise.all([read('node1', 'node2'), read('node2', 'node1')]);
}

/** Waits until node1 and node2 both send by `transport`. @returns Their paths. */
export async function untilTransport(lab: Lab, transport: Transport, signal?: AbortSignal) {
  for (const endMs = performance.now() + CHANGE_MS_MAX; ; await delay(200, 0, { signal })) {
    const paths = await readPaths(lab);
    if (paths.every((path) => path?.transport === transport)) return paths;
    if (performance.now() > endMs) throw new Error(`no path by ${transport} within a minute`);
  }
}
