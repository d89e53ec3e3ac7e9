/** Checks faults that name replicas, ports and external addresses, in the lab of `service-faults.test.ts`. */
import { spawn } from 'node:child_process';
import { createSocket, type Socket } from 'node:dgram';
import { createInterface } from 'node:readline';
import type { Test } from 'tap';
import { statOf } from '../../../src/base/io/process-stat.ts';
import type { AgentClient } from '../../../src/cli/client/agent-client.ts';
import { openUdpInNetns } from '../../../src/dataplane/io/index.ts';
import { addFaults, removeFaults } from '../../../src/faults/cli.ts';
import { until } from '../../support/until.ts';
import type { TestLab } from './lab.ts';

const WAIT_MS = 60_000;
const DELAY_MS = 100;

export interface Task {
  readonly pid: number;
  /** The keys are the names of networks. */
  readonly addresses: Readonly<Record<string, string>>;
  /** Echoes datagrams on port 7. */
  readonly socket: Socket;
}

interface Scene {
  readonly lab: TestLab;
  readonly client: AgentClient;
  /** Each service has one task on the kernel path and one on the userspace path. */
  readonly web: readonly Task[];
  readonly db: readonly Task[];
  /** Those of `db`. */
  readonly vips: readonly string[];
  ping(from: Task, address: string, count: number, waitMs?: number): Promise<number[]>;
}

/** Opens an idle connection, and prints how it ends and how the next attempt does. */
const IDLE_CLIENT = `
import socket, sys
for _ in range(2):
    try:
        s = socket.create_connection((sys.argv[1], 80), timeout=60); print('open'); s.recv(1); print('closed')
    except OSError as error: print(type(error).__name__)
`;

export async function checkTaskFaults(t: Test, scene: Scene): Promise<void> {
  const { lab, client, web, db, vips, ping } = scene;
  const add = (fault: string, more = {}) => addFaults(client, [{ fault, for: '10m', ...more }]);
  const heal = async () => (await removeFaults(client, [])).faults[0]?.affected;
  const at = ({ addresses }: Task) => addresses['plain']!;
  const reaches = async (from: Task, address: string) =>
    (await ping(from, address, 1, WAIT_MS)).length === 1;
  const openIn = (netns: string, address: string, port: number) => {
    const socket = createSocket('udp4').bind({ fd: openUdpInNetns(netns, address, port) });
    t.teardown(() => void socket.close());
    return socket;
  };
  const [web0, db0, db1] = [web[0]!, db[0]!, db[1]!];

  for (const [victim, sibling] of [
    [db0, db1],
    [db1, db0],
  ] as const) {
    await add(`delay ${DELAY_MS}ms service:web-task:${at(victim)}:7`);
    const times = await Promise.all(
      web.flatMap((task) =>
        ['plain', 'sealed'].map((network) => ping(task, victim.addresses[network]!, 1, WAIT_MS)),
      ),
    );
    t.equal(times.flat().filter((ms) => ms > 2 * DELAY_MS - 3).length, 4, 'delays a replica');
    t.ok(await reaches(web0, at(sibling)));
    t.strictSame(await heal(), { count: 8, unit: 'packets', isPartial: false }, 'once per packet');
  }

  await add(`partition service:web-task:${at(db0)}`, { 'one-way': true });
  const arrived = [0, 0];
  for (const [i, { socket }] of db.entries())
    socket.on('message', (data) => data.toString() === 'via vip' && arrived[i]!++);
  for (const { pid } of web)
    for (const vip of vips)
      for (let i = 0; i < 8; i++)
        openIn(`/proc/${pid}/ns/net`, '0.0.0.0', 0).send('via vip', 7, vip);
  await until('each datagram is delivered or counted', WAIT_MS, async () => {
    const [fault] = (await client.call('GET', '/shoal/v1/faults')).faults;
    return arrived[0]! + arrived[1]! + fault!.affected!.count >= 32;
  });
  t.equal(arrived[0], 0, 'a VIP does not lead around a fault');
  t.ok(arrived[1]! > 0 && arrived[1]! < 32, 'and still reaches the other replica');
  await heal();

  await add('partition service:db', { topology: 'isolate' });
  t.strictSame(await ping(db0, at(db1), 3), [], 'a topology separates the replicas');
  t.ok((await reaches(web0, at(db0))) && (await reaches(web0, at(db1))), 'but not their clients');
  await heal();

  const [idle] = await add('partition service:db:5432');
  t.ok(await reaches(web0, at(db0)), 'other ports stay open');
  const listed = await lab.shoal('node2', 'fault', 'ls');
  t.match(listed.stderr, `fault ${idle!.id} has affected nothing`);
  t.match(listed.stdout, /^ID +FAULT +PLANES +STATE +ENDS IN +BY +AFFECTED +PATHS\n/);
  await heal();

  const [near, far] = ['node1', 'node2'].map((name) => {
    const { netns, address } = lab.lab.node(name);
    const socket = openIn(`/run/netns/${netns}`, address, 7);
    socket.on('message', (data, from) =>
      socket.send(`!${data.subarray(1)}`, from.port, from.address),
    );
    return address;
  }) as [string, string];
  await add(`delay ${DELAY_MS}ms service:web-address:${near}/31:7`);
  for (const task of web)
    t.ok((await ping(task, near, 1, WAIT_MS))[0]! > 2 * DELAY_MS - 3, 'delays an external subnet');
  t.ok((await reaches(web0, far)) && (await reaches(db0, near)));
  t.equal((await heal())?.count, 4, 'only for that service and subnet');

  const outcomes = web.map((server) => {
    const argv = [`--net=/proc/${db0.pid}/ns/net`, 'python3', '-uc', IDLE_CLIENT, at(server)];
    const child = spawn('nsenter', argv, { stdio: ['ignore', 'pipe', 'inherit'] });
    t.teardown(() => void child.kill());
    const lines: string[] = [];
    createInterface(child.stdout).on('line', (line) => lines.push(line));
    return lines;
  });
  await until('the connections are open', WAIT_MS, () => outcomes.flat().length === 2);
  await add('reset service:db-service:web');
  await until('the clients have noticed', WAIT_MS, () => outcomes.flat().length >= 6);
  for (const lines of outcomes)
    t.strictSame(lines, ['open', 'ConnectionResetError', 'ConnectionRefusedError']);
  t.ok(await reaches(db0, at(web0)), 'a reset leaves UDP alone');
  await heal();

  const isStopped = ({ pid }: Task) => statOf(pid)[0] === 'T';
  const [pause] = await add(`pause task:${at(db1)}`);
  await until('the replica is stopped', WAIT_MS, () => isStopped(db1));
  t.notOk(isStopped(db0), 'pauses only the named replica');
  await heal();
  await until('the replica is resumed', WAIT_MS, () => !isStopped(db1));
  const { ended = [] } = await client.call('GET', '/shoal/v1/faults?ended=1');
  t.strictSame(
    ended.find(({ id }) => id === pause!.id)?.affected,
    { count: 1, unit: 'tasks', isPartial: false },
    'an ended fault keeps its count',
  );
}
