import { join } from 'node:path';
import { AgentClient } from '../../src/cli/client/agent-client.js';
import { Lab } from '../../src/tools/lab/lab.js';
import { rssBytesOf } from '../support/proc.js';
import type { BenchSwarm } from './swarm.js';

interface NodeJson {
  readonly ID: string;
  readonly Description: { readonly Hostname: string };
}

/** A lab of three agents with the host runtime. */
export async function openShoal(
  prefix: string,
  dir: string,
): Promise<BenchSwarm & { readonly pids: readonly number[] }> {
  const lab = new Lab({ dir: join(dir, 'shoal'), prefix: `${prefix}s` });
  try {
    const { nodes } = await lab.up({ nodes: 3 });
    const client = new AgentClient(nodes[0]?.socket ?? '');
    const known = (await client.call('GET', '/nodes')) as NodeJson[];
    const idOf = (name: string) =>
      known.find(({ Description }) => Description.Hostname === name)?.ID ?? '';
    return {
      name: 'shoal',
      client,
      task: { image: 'host', args: ['sleep', '1000000'] },
      updated: { image: 'host', args: ['sleep', '1000001'] },
      nodes: nodes.map(({ name }) => idOf(name)),
      pids: nodes.flatMap(({ pid }) => pid ?? []),
      kill: async (node) => {
        const { pid, namespace } = nodes[node] ?? {};
        if (pid === undefined || namespace === undefined) throw new Error('no such node');
        await lab.partition([`node${node + 1}`]);
        process.kill(pid, 'SIGKILL');
      },
      rssBytes: (node) => rssBytesOf([nodes[node]?.pid ?? 0]),
      close: async () => {
        await lab.down();
      },
    };
  } catch (error) {
    await lab.down();
    throw error;
  }
}
