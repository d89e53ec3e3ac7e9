import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { TestLab } from './support/lab.ts';
import { run } from './support/process.ts';
import { cli, cliMust } from './support/swarm-cli.ts';

const skip = skipUnless('lab', 'curl');
const TIMEOUT_MS = 30_000;

interface TaskEntry {
  readonly state: string;
  readonly message: string;
  readonly container?: { readonly id: string; readonly pid: number };
}

/** The stored tasks of a node's agent. */
function journal(lab: TestLab, node: string): Map<string, TaskEntry> {
  try {
    const text = readFileSync(join(lab.lab.dir, node, 'tasks.json'), 'utf8');
    return new Map(
      Object.entries((JSON.parse(text) as { tasks: Record<string, TaskEntry> }).tasks),
    );
  } catch {
    return new Map();
  }
}

const runningOn = (lab: TestLab, node: string) =>
  [...journal(lab, node)].filter(([, { state }]) => state === 'running');

async function states(lab: TestLab, service: string): Promise<string[]> {
  const format = '{{.DesiredState}} {{.CurrentState}} {{.Error}}';
  const ps = ['service', 'ps', '--no-trunc', '--format', format];
  const text = await cliMust(lab, 'node1', ...ps, service);
  return text
    .split('\n')
    .map((line) => line.replace(/ \S+ (seconds?|minutes?|about a minute)? ?ago/, ''));
}

/** Runs a program in the namespaces of a task. */
const inside = (pid: number, ...argv: string[]) =>
  run(['nsenter', '-t', `${pid}`, '-m', '-n', '-u', '--', ...argv]);

const FETCH = ['curl', '-fsm3', '--noproxy', '*', 'http://web/'];

t.test('host tasks survive failures of their agent and of the manager', { skip }, async (t) => {
  const lab = await TestLab.up(t, { nodes: 3 });
  await cliMust(lab, 'node1', 'network', 'create', '-d', 'overlay', 'mesh');
  await cliMust(
    lab,
    'node1',
    ...['service', 'create', '-d', '--name', 'web', '--mode', 'global', '--network', 'mesh'],
    ...['--restart-delay', '1s', 'host', 'shoal', 'hello', '80'],
  );
  for (const node of ['node1', 'node2', 'node3'])
    await until(
      `a task runs on ${node}`,
      TIMEOUT_MS,
      async () => runningOn(lab, node).length === 1,
    );
  await until('the manager lists all tasks as running', TIMEOUT_MS, async () =>
    (await states(lab, 'web')).every((line) => line.startsWith('Running Running')),
  );

  const [[id, before] = ['', undefined]] = runningOn(lab, 'node2');
  const pid = before?.container?.pid ?? 0;
  await t.test('a task reaches the service by name', async (t) => {
    await until(
      'the service responds',
      TIMEOUT_MS,
      async () => (await inside(pid, ...FETCH)).code === 0,
    );
    t.match((await inside(pid, 'ip', '-br', 'address')).stdout, /eth0\b.* 10\.0\.1\.\d+\/24/);
  });

  await t.test('the same process continues when the agent restarts', async (t) => {
    // Adoption needs no manager.
    await lab.lab.signalAgent('node1', 'SIGKILL');
    await lab.lab.signalAgent('node2', 'SIGKILL');
    process.kill(pid, 0);
    await lab.lab.startAgent('node2');
    await until(
      'the service responds',
      TIMEOUT_MS,
      async () => (await inside(pid, ...FETCH)).code === 0,
    );
    await lab.lab.startAgent('node1');
    await until('the manager lists all tasks as running', TIMEOUT_MS, async () => {
      // The command fails until the manager has started.
      const lines = await states(lab, 'web').catch(() => ['']);
      return lines.every((line) => line.startsWith('Running Running'));
    });
    t.match(journal(lab, 'node2').get(id), before ?? {});
  });

  await t.test('the agent restarts an exited task without a manager', async (t) => {
    await lab.lab.signalAgent('node1', 'SIGKILL');
    process.kill(pid, 'SIGKILL');
    await until('the task runs again', TIMEOUT_MS, async () => {
      const now = journal(lab, 'node2').get(id);
      return now?.state === 'running' && now.container?.pid !== pid;
    });
    t.equal(
      journal(lab, 'node2').get(id)?.message,
      'started (restarted once while no manager was reachable)',
    );
    await lab.lab.startAgent('node1');
  });

  await t.test('removing the service removes its tasks from all nodes', async () => {
    await until(
      'the manager responds',
      TIMEOUT_MS,
      async () => (await cli(lab, 'node1', 'service', 'rm', 'web')).code === 0,
    );
    for (const node of ['node1', 'node2', 'node3'])
      await until(`${node} has no tasks`, TIMEOUT_MS, async () => journal(lab, node).size === 0);
  });
});

t.test('service ps shows errors with the messages of Docker', { skip }, async (t) => {
  const lab = await TestLab.up(t, { nodes: 1 });
  const create = (name: string, ...rest: string[]) =>
    cliMust(
      lab,
      'node1',
      ...['service', 'create', '-d', '--name', name, '--restart-condition', 'none', ...rest],
    );
  await create('bad', 'host', 'false');
  await create('none', 'host', '/no/such/program');
  await create('image', 'nginx:1');
  const shown = async (service: string) => (await states(lab, service)).join();
  for (const [service, message] of [
    ['bad', /Failed.*task: non-zero exit \(1\)/],
    ['none', /Failed.*starting container failed: exec: "\/no\/such\/program"/],
    ['image', /Pending.*no suitable node \(no container engine on \d nodes?/],
  ] as const) {
    await until(`${service} shows its error`, TIMEOUT_MS, async () =>
      message.test(await shown(service)),
    );
    t.match(await shown(service), message);
  }
});
