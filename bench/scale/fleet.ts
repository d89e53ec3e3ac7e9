/** Plays scenarios of `npm run sim -- fleet --parts control` in a lab, so that the simulator's figures can be checked. */
import { readFileSync } from 'node:fs';
import { setTimeout as delay } from 'node:timers/promises';
import { AgentClient } from '../../src/cli/client/agent-client.ts';
import type { Lab, LabNodeStatus } from '../../src/lab/lab.ts';
import { progress } from '../../test/support/command-line.ts';
import { run } from '../../test/support/run.ts';
import { until } from '../../test/support/until.ts';
import { changeService, SWARM_WAIT } from '../services/swarm.ts';
import type { GrowthOptions } from './growth.ts';
import type { Note } from './lab.ts';

// These are the simulator's.
const MANAGERS = 3;
const SERVICES_PER_NODE = 5;
const REPLICAS = 6;
const SERVICES_PER_NETWORK = 20;
const PUBLISHING_EVERY = 50;
const SERVICE_INTERVAL_MS = 20;

const CONTROL_PORT = 2377;
/** Frequent polls would load the managers. */
const POLL_MS = 1000;

interface ServiceJson {
  readonly ServiceStatus: { readonly RunningTasks: number };
  readonly UpdateStatus?: { readonly State: string };
}

function specOf(index: number, release: number): Record<string, unknown> {
  const group = Math.floor(index / SERVICES_PER_NETWORK);
  const Env = ['LOG_LEVEL=info', `RELEASE=${release}`];
  const port = { PublishedPort: 10_000 + index, TargetPort: 80 };
  return {
    Name: `service${index}`,
    Labels: { 'com.docker.stack.namespace': `stack${group}` },
    TaskTemplate: {
      ContainerSpec: {
        Image: 'host',
        User: 'root',
        Args: ['busybox', 'httpd', '-f', '-h', '/usr/share/doc'],
        Env,
      },
      Networks: [{ Target: `network${group}` }],
    },
    Mode: { Replicated: { Replicas: REPLICAS } },
    EndpointSpec: { Ports: index % PUBLISHING_EVERY === 0 ? [port] : [] },
  };
}

const mainThreadSeconds = ({ pid }: LabNodeStatus) =>
  Number.parseInt(readFileSync(`/proc/${pid}/task/${pid}/schedstat`, 'utf8'), 10) / 1e9;

/** Returns the bytes that a worker's session has sent and received, with those of TLS. */
function countSessionBytes({ namespace }: LabNodeStatus): number {
  const sockets = run('ss', '-N', namespace, '-Htni', `dport = ${CONTROL_PORT}`);
  const counters = [...sockets.matchAll(/bytes_(?:acked|received):(\d+)/g)];
  return counters.reduce((sum, [, bytes]) => sum + Number(bytes), 0);
}

function countLogEntries({ socket }: LabNodeStatus): number {
  const metrics = run('curl', '-s', '--unix-socket', socket, 'http://agent/shoal/v1/metrics');
  return Number(/^shoal_raft_index{of="applied"} (\d+)/m.exec(metrics)?.[1]);
}

/** Drains the managers, so that their processor time has no work of tasks in it. @returns The name of the leader. */
async function drainManagers(client: AgentClient): Promise<string | undefined> {
  const managers = (await client.get('/nodes')).filter(({ ManagerStatus }) => ManagerStatus);
  for (const { ID, Version, Spec } of managers)
    await client.call('POST', `/nodes/${ID}/update?version=${Version.Index}`, {
      ...Spec,
      Availability: 'drain',
    });
  return managers.find(({ ManagerStatus }) => ManagerStatus?.Leader)?.Description.Hostname;
}

export async function measureFleet(
  lab: Lab,
  count: number,
  { signal, settleMs, restMs }: GrowthOptions,
  note: Note,
): Promise<void> {
  progress(`starting ${count} nodes`);
  const { nodes } = await lab.up({ nodes: count, managers: MANAGERS, signal });
  const [managers, workers] = [nodes.slice(0, MANAGERS), nodes.slice(MANAGERS)];
  const leaderName = await drainManagers(new AgentClient(lab.node('node1').socket));
  const leader = managers.find(({ name }) => name === leaderName) as LabNodeStatus;
  // One follower serves the client, and the other is measured.
  const [server, follower] = managers.filter((one) => one !== leader) as [
    LabNodeStatus,
    LabNodeStatus,
  ];
  const client = new AgentClient(server.socket);
  const untilServices = (what: string, isDone: (services: ServiceJson[]) => boolean) =>
    until(what, { ...SWARM_WAIT, pollMs: POLL_MS }, async () =>
      isDone((await client.call('GET', '/services?status=true')) as ServiceJson[]),
    );

  const read = () => ({
    'time [s]': performance.now() / 1000,
    'session of a worker [B]':
      workers.map(countSessionBytes).reduce((a, b) => a + b) / workers.length,
    'log entries': countLogEntries(server),
    "leader's main thread [CPU s]": mainThreadSeconds(leader),
    "follower's main thread [CPU s]": mainThreadSeconds(follower),
  });
  const measure = async (scenario: string, play: () => Promise<unknown>) => {
    progress(scenario);
    const before: Record<string, number> = read();
    await play();
    for (const [name, value] of Object.entries(read()))
      note(`${scenario}, ${name}`, value - (before[name] ?? 0));
  };

  const services = SERVICES_PER_NODE * count;
  await delay(settleMs);
  await measure('deployment', async () => {
    for (let i = 0; i < services; i++) {
      const group = i / SERVICES_PER_NETWORK;
      const IPAM = { Config: [{ Subnet: `10.100.${2 * group}.0/23` }] };
      if (Number.isInteger(group))
        await client.call('POST', '/networks/create', {
          Name: `network${group}`,
          Driver: 'overlay',
          IPAM,
        });
      await Promise.all([
        client.call('POST', '/services/create', specOf(i, 0)),
        delay(SERVICE_INTERVAL_MS),
      ]);
    }
    await untilServices('deployment', (all) =>
      all.every(({ ServiceStatus }) => ServiceStatus.RunningTasks === REPLICAS),
    );
  });
  await delay(settleMs);
  await measure('rest', () => delay(restMs));
  await measure('a tenth updated', async () => {
    for (let i = 1; i < services; i += 10)
      await changeService(client, `service${i}`, () => specOf(i, 1));
    await untilServices(
      'update',
      (all) =>
        all.filter(({ UpdateStatus }) => UpdateStatus?.State === 'completed').length >=
        (services - 1) / 10,
    );
  });
}
