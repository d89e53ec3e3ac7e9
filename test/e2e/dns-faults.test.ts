import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { AgentClient } from '../../src/cli/client/agent-client.ts';
import { SwarmApi } from '../../src/cli/client/swarm-api.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { TestLab } from './support/lab.ts';
import { must } from './support/process.ts';

const WAIT_MS = 60_000;

t.test('a DNS fault follows the named tasks', { skip: skipUnless('lab', 'dig') }, async (t) => {
  const lab = await TestLab.up(t, { nodes: 2 });
  await lab.createNetwork('net');
  const client = new AgentClient(lab.lab.node('node1').socket);
  const firstLookups = join(lab.dir, 'first');
  const script = `dig +tries=1 +time=60 @127.0.0.11 web | grep -o 'status: [A-Z]*' >>${firstLookups}.$SLOT; exec sleep 1000`;
  await new SwarmApi(client).createService({
    Name: 'web',
    Mode: { Replicated: { Replicas: 2 } },
    TaskTemplate: {
      ContainerSpec: {
        Image: 'host',
        User: 'root',
        Command: ['sh', '-c', script],
        Env: ['SLOT={{.Task.Slot}}'],
      },
      Networks: [{ Target: 'net' }],
      Placement: { Constraints: ['node.role==worker'] },
      RestartPolicy: { Delay: 1e8 },
    },
  });
  const pidOf = (slot: number) =>
    until(`web.${slot} runs`, WAIT_MS, async () => {
      const tasks = (await lab.call('node1', 'GET', '/tasks')) as {
        Slot: number;
        Status: { State: string; ContainerStatus: { PID: number } };
      }[];
      const running = tasks.find(({ Slot, Status }) => Slot === slot && Status.State === 'running');
      return running?.Status.ContainerStatus.PID;
    });
  const dig = async (pid: number, ...words: string[]) => {
    const enter = ['nsenter', `--net=/proc/${pid}/ns/net`];
    const output = await must([...enter, 'dig', '+tries=1', '+time=60', '@127.0.0.11', ...words]);
    return /status: (\w+)/.exec(output)?.[1];
  };
  const listLookups = (count: number) =>
    until('the task has looked up its name', WAIT_MS, () => {
      const file = `${firstLookups}.1`;
      const statuses = existsSync(file) ? readFileSync(file, 'utf8').match(/[A-Z]+/g) : null;
      return statuses?.length === count && statuses;
    });
  const add = async (...words: string[]) => {
    const { code, stderr } = await lab.shoal('node1', 'fault', 'add', ...words);
    t.equal(code, 0, words.join(' '), { stderr });
  };
  const [named, other] = [await pidOf(1), await pidOf(2)];
  await listLookups(1);

  await add('dns-error', 'SERVFAIL', 'task:web.1', '--names', 'WEB.', '--for', '10m');
  t.same(
    [
      await dig(named, 'web'),
      await dig(named, '+tcp', 'tasks.web'),
      await dig(named, 'web2', 'TXT', 'CH'),
      await dig(other, 'web'),
    ],
    ['SERVFAIL', 'SERVFAIL', 'NOTIMP', 'NOERROR'],
  );
  process.kill(named, 'SIGKILL');
  t.equal((await listLookups(2))[1], 'SERVFAIL', "affects a replacement's first query");
  await until('three queries are counted', WAIT_MS, async () =>
    (await lab.shoal('node1', 'fault', 'ls', '--all')).stdout.includes(' 3 queries '),
  );
  await lab.shoal('node1', 'fault', 'rm', '--all');
  const replacement = await pidOf(1);
  const untilResolved = (pid: number) =>
    until('the fault has ended', WAIT_MS, async () => (await dig(pid, 'web')) === 'NOERROR');
  await untilResolved(replacement);

  await add('dns-error', 'SERVFAIL', 'service:web', '--names', 'tasks.web', '--for', '10m');
  await add('dns-error', 'NXDOMAIN', 'service:web', '--for', '5s');
  await lab.lab.stopAgent('node2', 'SIGKILL');
  await untilResolved(other);
  t.equal(await dig(other, 'tasks.web'), 'SERVFAIL', 'a longer fault lasts without the agent');
});
