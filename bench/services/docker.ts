import { join } from 'node:path';
import { AgentClient } from '../../src/cli/client/agent-client.ts';
import { netnsPath } from '../../src/lab/tools.ts';
import { TestEngine } from '../../test/support/engine.ts';
import { importImage } from '../../test/support/image.ts';
import { addNetns, deleteNetns } from '../../test/support/netns.ts';
import { childrenOf, rssBytesOf } from '../../test/support/proc.ts';
import { run, tryRun } from '../../test/support/run.ts';
import { joinByVeth } from '../support/wire.ts';
import { countContainers, engineCpuMs, listDaemonPids } from './engines.ts';
import { type BenchSwarm, isServingIn, WEB_TASK } from './swarm.ts';

const NODES = [1, 2, 3] as const;
const NETWORK = '10.213.77';

interface Node {
  readonly netns: string;
  readonly address: string;
  readonly engine: TestEngine;
}

/** A Docker Swarm of three engines, each in a network namespace, joined by a bridge. @param role Of the second and third. */
export async function openDocker(
  prefix: string,
  dir: string,
  role: 'worker' | 'manager' = 'worker',
): Promise<BenchSwarm> {
  const nodes: Node[] = [];
  const bridge = `${prefix}dbr`;
  const close = async () => {
    await Promise.all(
      nodes.map(async ({ netns, engine }) => {
        await engine.remove();
        killAll(netns);
        deleteNetns(netns);
      }),
    );
    deleteNetns(bridge);
  };
  try {
    addNetns(bridge);
    run('ip', '-n', bridge, 'link', 'add', 'br0', 'type', 'bridge');
    run('ip', '-n', bridge, 'link', 'set', 'br0', 'up');
    for (const number of NODES) {
      const netns = `${prefix}d${number}`;
      const address = `${NETWORK}.${10 + number}`;
      const engine = new TestEngine({
        dir: join(dir, `docker${number}`),
        netns: netnsPath(netns),
        hostname: netns,
      });
      nodes.push({ netns, address, engine });
      addNetns(netns);
      joinByVeth(
        { netns, device: 'eth0', address: `${address}/24` },
        { netns: bridge, device: `node${number}` },
      );
      run('ip', '-n', bridge, 'link', 'set', `node${number}`, 'master', 'br0');
      // Otherwise each task first asks an unreachable registry for its image.
      await engine.start({ env: { DOCKER_SERVICE_PREFER_OFFLINE_IMAGE: '1' } });
      importImage([engine.socket], WEB_TASK.image);
    }
    const [first, ...others] = nodes as [Node, ...Node[]];
    first.engine.docker('swarm', 'init', '--advertise-addr', first.address);
    const token = first.engine.docker('swarm', 'join-token', '-q', role);
    for (const { engine } of others)
      engine.docker('swarm', 'join', '--token', token, `${first.address}:2377`);
    return {
      name: 'docker',
      client: new AgentClient(first.engine.socket),
      task: WEB_TASK,
      nodes: nodes.map(({ engine }) => engine.docker('info', '-f', '{{.Swarm.NodeID}}')),
      kill: async (node) => killAll(nodes[node]?.netns ?? ''),
      rssBytes: (node) => rssBytesOf(listDaemonPids(nodes[node]?.engine)),
      cpuMs: (node) => engineCpuMs(nodes[node]?.engine),
      resolverOf: (node) => ({
        netns: nodes[node]?.netns ?? '',
        pids: listDaemonPids(nodes[node]?.engine).slice(0, 1),
      }),
      isServing: (port) => isServingIn(first.netns, first.address, port),
      countContainers: () => countContainers(nodes.map(({ engine }) => engine)),
      close,
    };
  } catch (error) {
    await close();
    throw error;
  }
}

/** Kills the processes in a network namespace and their descendants, which include those of containers. */
export function killAll(netns: string): void {
  const pids = new Set(run('ip', 'netns', 'pids', netns).split('\n').filter(Boolean).map(Number));
  // The set grows during the iteration.
  for (const pid of pids) for (const child of childrenOf(pid)) pids.add(child);
  for (const pid of pids) tryRun('kill', '-KILL', String(pid));
}
