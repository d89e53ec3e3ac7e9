import { setTimeout as delay } from 'node:timers/promises';
import { SwarmApi } from '../../cli/client/swarm-api.ts';
import { CLIENTS } from '../core/metrics.ts';
import type { BenchNode } from './nodes.ts';
import { type Figures, failedPercent, setLatency } from './result.ts';
import {
  type BenchEndpoint,
  type BenchSession,
  type BenchTarget,
  benchFailure,
  phasesOf,
} from './session.ts';

const START_MS_MAX = 45_000;
const TRIALS_PER_PATH = 4;

/** Publishes a service with a task on each node. The client of each node's port is the node before it. */
export async function benchPorts(
  session: BenchSession,
  nodes: readonly BenchNode[],
): Promise<void> {
  const { durationMs } = session.settings;
  session.needsTime(2 * nodes.length * TRIALS_PER_PATH * durationMs);
  const hosts = await session.openEndpoints(nodes);
  session.progress('starting a service');
  const port = await startService(session, hosts);
  const pairs = hosts.map((to, i) => {
    const from = hosts.at(i - 1)!;
    return { from, to, row: session.addRow(from.node, to.node) };
  });
  await session.planVolume(2 * nodes.length * durationMs, hosts.at(-1)!, { ...hosts[0]!, port });
  for (const [i, { from, to, row }] of pairs.entries()) {
    session.progress(`port ${port} of ${to.node.name}, ${i + 1} of ${pairs.length}`);
    await session.attempt(row, () => measure(session, from, { ...to, port }, row));
    await session.attempt(row.baseline!, () => measure(session, from, to, row.baseline!));
  }
}

async function measure(
  session: BenchSession,
  from: BenchEndpoint,
  to: BenchTarget,
  figures: Figures,
): Promise<void> {
  const { durationMs } = session.settings;
  const streams = CLIENTS.ports;
  const requests = await session.trial('requests', from, to, { streams });
  figures.values['requests'] = requests.value;
  const single = await session.trial('connections', from, to);
  setLatency(figures, 'idle', single);
  const connections = await session.trial('connections', from, to, { streams });
  figures.values['connections'] = connections.value;
  figures.values['errors'] = failedPercent(requests, single, connections);
  const { totalMs, ...phases } = phasesOf(durationMs, requests.latency?.p50);
  const stream = await session.volume.send(totalMs, () =>
    session.trial('stream', from, to, phases),
  );
  figures.values['tcp1'] = stream.value;
}

/** @returns The published port, once all nodes balance it over all tasks. */
async function startService(
  session: BenchSession,
  hosts: readonly BenchEndpoint[],
): Promise<number> {
  const { client, key, settings } = session;
  const api = new SwarmApi(client, { isQuiet: true });
  // Nodes may have shoal in different folders.
  const script = `for path; do [ -x "$path" ] && exec "$path" serve same ${key} 0.0.0.0 ${settings.port}; done`;
  const programs = new Set(hosts.map(({ program }) => program));
  const id = await api.createService({
    ...session.annotations,
    // The clients end their connections with resets.
    Labels: { ...session.annotations.Labels, 'shoal.outlier': 'off', 'shoal.drain': '0' },
    Mode: { Global: {} },
    TaskTemplate: {
      ContainerSpec: {
        Image: 'host',
        // Shoal may be installed where no other user can read it.
        User: 'root',
        Command: ['/bin/sh', '-c', script, 'sh', ...programs],
        StopSignal: 'SIGKILL',
      },
      Placement: { Constraints: [`node.id==/${hosts.map(({ node }) => node.id).join('|')}/`] },
    },
    EndpointSpec: {
      Ports: [{ Protocol: 'tcp', TargetPort: settings.port, PublishedPort: settings.publish }],
    },
  });
  const obstacle = async () => {
    const tasks = await api.tasks({ service: [id] });
    if (tasks.length === 0) return 'none of the nodes is active';
    const waiting = tasks.find(({ Status }) => Status.State !== 'running')?.Status;
    if (waiting !== undefined)
      return `a task is ${waiting.State}: ${waiting.Err ?? waiting.Message}`;
    for (const { node } of hosts) {
      const ports = await client.call('GET', `/shoal/v1/nodes/${node.id}/ports`);
      const port = ports.find(({ serviceId }) => serviceId === id);
      if (!port?.openAt.length)
        return `its port is not open on ${node.name}: choose another with --publish`;
      if (port.readyTasks < tasks.length)
        return `${node.name} reaches ${port.readyTasks} of ${tasks.length} tasks`;
    }
    return undefined;
  };
  for (const endMs = performance.now() + START_MS_MAX; ; await delay(200)) {
    const reason = await obstacle();
    if (reason === undefined) return (await api.service(id)).Endpoint!.Ports![0]!.PublishedPort!;
    if (performance.now() > endMs) throw benchFailure(`the service did not start: ${reason}`);
  }
}
