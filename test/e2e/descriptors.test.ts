import { readdirSync, readFileSync } from 'node:fs';
import { setTimeout as delay } from 'node:timers/promises';
import t from 'tap';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { findDataProcesses } from './support/floating.ts';
import { appArgv, curl } from './support/https.ts';
import { TestLab } from './support/lab.ts';
import { must } from './support/process.ts';

const NODES = ['node1', 'node2'];
/** Longer than the periods of the processes' sweeps and checks. */
const SHORTAGE_MS = 35_000;

t.setTimeout(400_000);

/** Lowers the soft limit to the first free descriptor. @returns Restores the limit. */
async function exhaust(pid: number): Promise<() => Promise<unknown>> {
  const limit = (soft: number | string) => must(['prlimit', `--pid=${pid}`, `--nofile=${soft}:`]);
  const [, before = ''] =
    /open files +(\d+)/.exec(readFileSync(`/proc/${pid}/limits`, 'utf8')) ?? [];
  const open = new Set(readdirSync(`/proc/${pid}/fd`).map(Number));
  let firstFree = 0;
  while (open.has(firstFree)) firstFree++;
  await limit(firstFree);
  return () => limit(before);
}

t.test(
  'agents and data processes outlast a lack of file descriptors',
  { skip: skipUnless('lab', 'curl', 'prlimit') },
  async (t) => {
    const lab = await TestLab.up(t, { nodes: 2 });
    const client = await lab.addHost(t, '10.213.0.200/24');
    const create = (name: string, port: number) =>
      lab.shoal(
        ...['node1', 'service', 'create', '--name', name, '--mode', 'global', '-p', `${port}:3000`],
        ...['--update-monitor', '1ms', 'host', ...appArgv(name, 3000)],
      );
    const fetchAt = async (node: string, port: number) =>
      (await curl(client, lab.address(node), `http://${node}:${port}`, '-m', '2')).app?.name;
    const listPids = async () => {
      const { nodes } = await lab.lab.status();
      const data = await Promise.all(NODES.map((node) => findDataProcesses(lab, node)));
      return [...nodes.map(({ pid }) => pid ?? 0), ...data.flatMap((pids) => pids.slice(-1))];
    };
    t.match(await create('old', 8080), { code: 0 });

    const pids = await listPids();
    const restores = await Promise.all(pids.map(exhaust));
    for (let round = 0, endMs = Date.now() + SHORTAGE_MS; Date.now() < endMs; round++) {
      // Clients, requests and changes of the host all need descriptors. They may fail.
      for (const node of NODES) {
        await lab.on(
          node,
          'ip',
          'address',
          round % 2 ? 'del' : 'add',
          '192.0.2.1/32',
          'dev',
          'eth0',
        );
        await fetchAt(node, 8080);
      }
      await lab.call('node1', 'GET', '/shoal/v1/problems').catch(() => {});
      await delay(1_000);
    }
    t.strictSame(await listPids(), pids);
    await Promise.all(restores.map((restore) => restore()));

    t.match(await create('new', 8081), { code: 0 });
    for (const node of NODES)
      for (const [name, port] of Object.entries({ old: 8080, new: 8081 }))
        await until(
          `${node} serves ${name}`,
          60_000,
          async () => (await fetchAt(node, port)) === name,
        );
    await until(
      'the swarm is healthy',
      120_000,
      async () => (await lab.shoal('node1', 'status', '--check')).code === 0,
    );
    t.strictSame(await listPids(), pids);
  },
);
