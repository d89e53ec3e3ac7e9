import { readFileSync } from 'node:fs';
import { Socket } from 'node:net';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { MEMORY_FLAGS } from '../../src/base/io/memory-settings.ts';
import { AgentClient } from '../../src/cli/client/agent-client.ts';
import { findProxies } from '../../src/data-process/processes.ts';
import { openTcpClientInNetns } from '../../src/dataplane/io/index.ts';
import { Lab, type LabNodeStatus } from '../../src/lab/lab.ts';
import { netnsPath } from '../../src/lab/tools.ts';
import { progress } from '../../test/support/command-line.ts';
import { pssBytesOf, schedulerNanosOf } from '../../test/support/proc.ts';
import { run } from '../../test/support/run.ts';
import { until } from '../../test/support/until.ts';
import { changeService, runningCount, SWARM_WAIT, untilTasks } from '../services/swarm.ts';
import { type Build, mainOf } from '../support/other-build.ts';
import type { Note } from './lab.ts';

/** The manager, two nodes with tasks, and a worker without any. */
export const GROWTH_NODES_MIN = 4;
const TASKS = 6;
const PORT = 8080;
const GOSSIP_PORT = 7946;
const POLL_MS = 100;
const REQUEST_INTERVAL_MS = 50;
const REQUEST_MS_MAX = 5000;
/** The last withdrawal of a record has reached all nodes by then. */
const AFTERMATH_MS = 2200;

export interface GrowthOptions {
  readonly rounds: number;
  /** The swarm is left alone for this time after its start. */
  readonly settleMs: number;
  /** The cost at rest is averaged over this time. */
  readonly restMs: number;
  /** This build runs the agents; the default is the present one. */
  readonly build: Build | undefined;
  /** Ends the start of the lab between two steps. */
  readonly signal: AbortSignal;
}

interface Node extends LabNodeStatus {
  readonly pid: number;
  readonly dataPids: readonly number[];
}

interface GrownSwarm {
  readonly client: AgentClient;
  readonly nodes: readonly Node[];
  readonly manager: Node;
  /** This worker runs none of the tasks. */
  readonly bystander: Node;
}

const cpuMs = (pids: readonly number[]) => schedulerNanosOf(pids) / 1e6;
const pidsOf = ({ pid, dataPids }: Node) => [pid, ...dataPids];

export function createGrowthLab(dir: string): Lab {
  return new Lab({ dir: join(dir, 'growth'), prefix: `gr${process.pid % 10_000}` });
}

/** Starts `count` agents in `lab`, and measures what a swarm of that size costs at rest and in a rolling update. */
export async function measureGrowth(
  lab: Lab,
  count: number,
  options: GrowthOptions,
  note: Note,
): Promise<void> {
  progress(`starting ${count} nodes`);
  const swarm = await start(lab, count, options, note);
  await createWeb(swarm);
  await delay(options.settleMs);
  await measureRest(swarm, options.restMs, note);
  for (let round = 0; round < options.rounds; round++) await measureUpdate(swarm, note);
  note('connections of a worker, at most', Math.max(...swarm.nodes.slice(1).map(countConnections)));
  process.kill(swarm.bystander.pid, 'SIGSTOP');
  try {
    const { tookMs, failed } = await updateUnderRequests(swarm);
    note('update, one agent frozen [s]', tookMs / 1000);
    note('failed requests, one agent frozen', failed);
    // In a small swarm, that update ends before the managers notice the frozen agent.
    await until('the frozen agent is noticed', SWARM_WAIT, async () =>
      (await swarm.client.get('/nodes')).some(({ Status }) => Status.State !== 'ready'),
    );
    note(
      'update, one agent known to be frozen [s]',
      (await updateUnderRequests(swarm)).tookMs / 1000,
    );
  } finally {
    process.kill(swarm.bystander.pid, 'SIGCONT');
  }
}

async function start(
  lab: Lab,
  count: number,
  { build, signal }: GrowthOptions,
  note: Note,
): Promise<GrownSwarm> {
  const command = build && [process.execPath, ...MEMORY_FLAGS, mainOf(build)];
  const startMs = performance.now();
  const status = await lab.up({ nodes: count, command, signal });
  note('start and join [s]', (performance.now() - startMs) / 1000);
  const nodes = status.nodes.map((node) => ({
    ...node,
    pid: node.pid ?? Number.NaN,
    dataPids: findProxies(lab.node(node.name).dataDir).map(({ pid }) => pid),
  }));
  note('start and join, each node [CPU s]', cpuMs(nodes.flatMap(pidsOf)) / 1000 / count);
  const [manager, bystander] = [nodes[0], nodes[GROWTH_NODES_MIN - 1]] as [Node, Node];
  return { client: new AgentClient(manager.socket), nodes, manager, bystander };
}

async function createWeb({ client, nodes }: GrownSwarm): Promise<void> {
  const Constraints = ['node.labels.web==1'];
  const names = nodes.slice(1, 3).map(({ name }) => name);
  for (const { ID, Version, Spec, Description } of await client.get('/nodes'))
    if (names.includes(Description.Hostname ?? ''))
      await client.call('POST', `/nodes/${ID}/update?version=${Version.Index}`, {
        ...Spec,
        Labels: { web: '1' },
      });
  await client.call('POST', '/services/create', {
    Name: 'web',
    TaskTemplate: {
      ContainerSpec: {
        Image: 'host',
        User: 'root',
        Args: ['busybox', 'httpd', '-f', '-p', '80', '-h', '/usr/share/doc'],
        StopGracePeriod: 1e9,
      },
      Placement: { Constraints },
    },
    Mode: { Replicated: { Replicas: TASKS } },
    UpdateConfig: { Parallelism: 1, Monitor: 1e6, Order: 'stop-first' },
    EndpointSpec: { Ports: [{ PublishedPort: PORT, TargetPort: 80 }] },
  });
  await untilTasks(client, 'web', 'start of the tasks', (tasks) => runningCount(tasks) === TASKS);
}

async function measureRest(
  { manager, bystander }: GrownSwarm,
  restMs: number,
  note: Note,
): Promise<void> {
  const read = () => ({
    workerMs: cpuMs(pidsOf(bystander)),
    managerMs: cpuMs(pidsOf(manager)),
    bytes: countSentBytes(bystander),
  });
  const before = read();
  await delay(restMs);
  const after = read();
  note('worker at rest [% of a core]', (100 * (after.workerMs - before.workerMs)) / restMs);
  note('worker at rest, sent [B/s]', (1000 * (after.bytes - before.bytes)) / restMs);
  note('worker at rest [MB PSS]', pssBytesOf(pidsOf(bystander)) / 1e6);
  note('manager at rest [% of a core]', (100 * (after.managerMs - before.managerMs)) / restMs);
}

async function measureUpdate(swarm: GrownSwarm, note: Note): Promise<void> {
  const { nodes } = swarm;
  const idle = nodes.slice(GROWTH_NODES_MIN - 1);
  const read = () => ({
    allMs: cpuMs(nodes.map(({ pid }) => pid)),
    agentMs: cpuMs(idle.map(({ pid }) => pid)),
    dataMs: cpuMs(idle.flatMap(({ dataPids }) => dataPids)),
  });
  const before = read();
  const { tookMs, failed } = await updateUnderRequests(swarm);
  await delay(AFTERMATH_MS);
  const after = read();
  const share = (field: 'agentMs' | 'dataMs') =>
    (after[field] - before[field]) / idle.length / TASKS;
  note('update [s]', tookMs / 1000);
  note('failed requests', failed);
  note('update, all agents [CPU s]', (after.allMs - before.allMs) / 1000);
  note('replaced task, uninvolved agent [CPU ms]', share('agentMs'));
  note('replaced task, its data process [CPU ms]', share('dataMs'));
}

/** Replaces all tasks, while a client on the manager's host asks the published port. */
async function updateUnderRequests({ client, manager }: GrownSwarm) {
  const readUpdate = async () => (await client.get('/services')).at(0)?.UpdateStatus;
  const earlier = await readUpdate();
  const requests: Promise<boolean>[] = [];
  const timer = setInterval(() => requests.push(isAnswered(manager)), REQUEST_INTERVAL_MS);
  const startMs = performance.now();
  try {
    await changeService(client, 'web', (spec) => {
      const template = spec['TaskTemplate'] as { readonly ForceUpdate?: number };
      return {
        ...spec,
        TaskTemplate: { ...template, ForceUpdate: (template.ForceUpdate ?? 0) + 1 },
      };
    });
    const isDone = async () => {
      const update = await readUpdate();
      return update?.State === 'completed' && update.StartedAt !== earlier?.StartedAt;
    };
    await until('update', { ...SWARM_WAIT, pollMs: POLL_MS }, isDone);
  } finally {
    clearInterval(timer);
  }
  const tookMs = performance.now() - startMs;
  return { tookMs, failed: (await Promise.all(requests)).filter((isGood) => !isGood).length };
}

function isAnswered({ namespace, address }: Node): Promise<boolean> {
  const fd = openTcpClientInNetns(netnsPath(namespace), address);
  const socket = new Socket({ fd, readable: true, writable: true });
  return new Promise((resolve) => {
    let answer = '';
    socket.setTimeout(REQUEST_MS_MAX, () => socket.destroy());
    socket.on('data', (chunk) => {
      answer += chunk;
    });
    socket.on('error', () => {});
    socket.on('close', () => resolve(answer.startsWith('HTTP/')));
    socket.connect(PORT, address, () => socket.write('GET / HTTP/1.0\r\n\r\n'));
  });
}

function countSentBytes({ pid }: Node): number {
  const counters = /eth0:(.*)/.exec(readFileSync(`/proc/${pid}/net/dev`, 'utf8'))?.[1] ?? '';
  return Number(counters.trim().split(/\s+/)[8]);
}

function countConnections({ namespace }: Node): number {
  const filter = `( sport = ${GOSSIP_PORT} or dport = ${GOSSIP_PORT} )`;
  const lines = run('ss', '-N', namespace, '-Htn', 'state', 'established', filter);
  return lines.split('\n').filter(Boolean).length;
}
