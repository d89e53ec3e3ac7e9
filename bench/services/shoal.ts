import { join } from 'node:path';
import { AgentClient } from '../../src/cli/client/agent-client.ts';
import { findProxies } from '../../src/data-process/processes.ts';
import { Lab } from '../../src/lab/lab.ts';
import { importImage } from '../../test/support/image.ts';
import { familyCpuMsOf, rssBytesOf } from '../../test/support/proc.ts';
import { killAll } from './docker.ts';
import { countContainers, engineCpuMs, listDaemonPids } from './engines.ts';
import { type BenchSwarm, isServingIn, WEB_TASK } from './swarm.ts';

interface NodeJson {
  readonly ID: string;
  readonly Description: { readonly Hostname: string };
}

/** A lab of three agents. @param runtime With `engine`, each node has a Docker engine of its own. */
export async function openShoal(
  prefix: string,
  dir: string,
  runtime: 'host' | 'engine' = 'host',
  options: { readonly managers?: number; readonly command?: string[] | undefined } = {},
): Promise<BenchSwarm & { readonly pids: readonly number[] }> {
  const lab = new Lab({ dir: join(dir, 'shoal'), prefix: `${prefix}s` });
  const close = () => lab.down();
  // Docker's nodes have this setting too. Without it, each node first asks an unreachable registry for the image.
  process.env['DOCKER_SERVICE_PREFER_OFFLINE_IMAGE'] = '1';
  try {
    const hasEngines = runtime === 'engine';
    const { nodes } = await lab.up({
      ...options,
      nodes: 3,
      engine: hasEngines ? 'docker' : undefined,
      machineEngine: 'none',
    });
    const engines = hasEngines ? nodes.map(({ name }) => lab.engine(name)) : [];
    importImage(
      engines.map(({ socket }) => socket),
      WEB_TASK.image,
    );
    const client = new AgentClient(nodes[0]?.socket ?? '');
    const known = (await client.call('GET', '/nodes')) as NodeJson[];
    const idOf = (name: string) =>
      known.find(({ Description }) => Description.Hostname === name)?.ID ?? '';
    const ownPidsOf = (node: number) => [
      nodes[node]?.pid ?? 0,
      ...findProxies(lab.node(`node${node + 1}`).dataDir).map(({ pid }) => pid),
    ];
    const pidsOf = (node: number) => [...ownPidsOf(node), ...listDaemonPids(engines[node])];
    return {
      name: 'shoal',
      client,
      task: runtime === 'engine' ? WEB_TASK : { image: 'host', args: ['sleep', '1000000'] },
      nodes: nodes.map(({ name }) => idOf(name)),
      pids: nodes.flatMap(({ pid }) => pid ?? []),
      kill: async (node) => {
        await lab.partition([`node${node + 1}`]);
        killAll(nodes[node]?.namespace ?? '');
      },
      rssBytes: (node) => rssBytesOf(pidsOf(node)),
      cpuMs: (node) => familyCpuMsOf(ownPidsOf(node)) + engineCpuMs(engines[node]),
      ownCpuMs: (node) => familyCpuMsOf(ownPidsOf(node)),
      resolverOf: (node) => {
        const { netns, dataDir } = lab.node(`node${node + 1}`);
        return { netns, pids: findProxies(dataDir).map(({ pid }) => pid) };
      },
      isServing: (port) => isServingIn(lab.node('node1').netns, lab.node('node1').address, port),
      countContainers: () => countContainers(engines),
      close,
    };
  } catch (error) {
    await close();
    throw error;
  }
}
