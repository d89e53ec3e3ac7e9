import { existsSync, readlinkSync } from 'node:fs';
import t from 'tap';
import { netnsNames } from '../../src/lab/tools.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { labFolder, scratch, shoalArgv } from './support/lab.ts';
import { type Finished, type Running, run, start, type Teardown } from './support/process.ts';

const skip = skipUnless('lab', 'ping', 'pgrep');

const lab = (dir: string, ...args: readonly string[]): Promise<Finished> =>
  run([...shoalArgv, 'lab', ...withDir(dir, args)], { timeoutMs: 60_000 });

/** Inserts `--dir` before the `--` of `exec`. */
function withDir(dir: string, args: readonly string[]): readonly string[] {
  const end = args.includes('--') ? args.indexOf('--') : args.length;
  return [...args.slice(0, end), '--dir', dir, ...args.slice(end)];
}

interface LabStatus {
  readonly prefix: string;
  readonly nodes: readonly {
    readonly name: string;
    readonly pid: number;
    readonly address: string;
    readonly socket: string;
    readonly state: string;
  }[];
}

function statusOf({ code, stdout, stderr }: Finished): LabStatus {
  if (code !== 0) throw new Error(stderr);
  return JSON.parse(stdout) as LabStatus;
}

/** Ids of the lab's agents. */
async function agentsOf(dir: string): Promise<readonly string[]> {
  const { stdout } = await run(['pgrep', '-f', '--', `--data-dir ${dir}/`]);
  return stdout.split('\n').filter(Boolean);
}

async function assertRemoved(
  t: Pick<typeof import('tap').t, 'strictSame' | 'notOk'>,
  dir: string,
  prefix: string,
): Promise<void> {
  t.strictSame(netnsNames(`${prefix}-`), [], 'no namespaces');
  t.strictSame(await agentsOf(dir), [], 'no processes');
  t.notOk(existsSync(dir), 'no folder');
}

t.test('up and down are idempotent, and labs are independent', { skip }, async (t) => {
  const [dirA, dirB] = [labFolder(t), labFolder(t)];
  const up = (dir: string, nodes: number) => lab(dir, 'up', '--nodes', `${nodes}`, '--json');
  const first = statusOf(await up(dirA, 2));
  t.match(first.nodes, [
    { name: 'node1', address: '10.213.0.11', socket: /^\/.+\.sock$/, state: 'ready' },
    { name: 'node2', address: '10.213.0.12', socket: /^\/.+\.sock$/, state: 'ready' },
  ]);
  for (const { pid } of first.nodes) t.ok(existsSync(`/proc/${pid}`), 'the agent runs');
  t.strictSame(statusOf(await up(dirA, 2)), first, 'a second up changes nothing');
  t.strictSame(statusOf(await lab(dirA, 'status', '--json')), first);

  const other = statusOf(await up(dirB, 1));
  t.not(other.prefix, first.prefix);
  const nodesOf = async (dir: string) =>
    (await lab(dir, 'exec', 'node1', '--', ...shoalArgv, 'status', '--json')).stdout;
  const sizes = [dirA, dirB].map(async (dir) => JSON.parse(await nodesOf(dir)).members.length);
  t.strictSame(await Promise.all(sizes), [2, 1], 'separate swarms');

  t.equal((await lab(dirB, 'down')).code, 0);
  await assertRemoved(t, dirB, other.prefix);
  t.strictSame(statusOf(await lab(dirA, 'status', '--json')), first, 'the other lab is unchanged');

  process.kill(first.nodes[1]?.pid ?? 0, 'SIGKILL');
  await until(
    'status shows the stopped agent',
    5_000,
    async () => statusOf(await lab(dirA, 'status', '--json')).nodes[1]?.state === 'stopped',
  );
  const grown = statusOf(await up(dirA, 3));
  t.equal(grown.nodes[0]?.pid, first.nodes[0]?.pid, 'running agents are kept');
  t.not(grown.nodes[1]?.pid, first.nodes[1]?.pid, 'stopped agents are started');
  t.match(grown.nodes, [{ state: 'ready' }, { state: 'ready' }, { name: 'node3', state: 'ready' }]);
  t.equal((await lab(dirA, 'down')).code, 0);
  await assertRemoved(t, dirA, first.prefix);
  t.equal((await lab(dirA, 'down')).code, 0, 'a second down succeeds');
});

t.test('exec, env, status, partition, heal and invalid arguments', { skip }, async (t) => {
  const dir = labFolder(t);
  const status = statusOf(await lab(dir, 'up', '--nodes', '2', '--no-swarm', '--json'));
  t.match(status.nodes, [{ state: 'inactive' }, { state: 'inactive' }]);
  const exec = (...command: string[]) => lab(dir, 'exec', 'node1', '--', ...command);
  t.equal((await exec('true')).code, 0);
  t.equal((await exec('sh', '-c', 'exit 42')).code, 42);
  t.equal((await exec('sh', '-c', 'kill -TERM $$')).code, 143);
  t.equal((await exec('/she/no/such/program')).code, 127);
  t.match((await exec('ip', '-br', 'addr', 'show', 'eth0')).stdout, /10\.213\.0\.11\/16/);
  t.equal(readlinkSync(`/proc/${status.nodes[0]?.pid}/cwd`), '/', "not the user's directory");
  const socket = status.nodes[0]?.socket ?? '';
  const inside = (await exec('sh', '-c', 'echo $DOCKER_HOST $SHOAL_SOCKET $SHOAL_LAB_NODE')).stdout;
  t.equal(inside, `unix://${socket} ${socket} node1\n`);
  const env = (await lab(dir, 'env', 'node2')).stdout;
  const script = `${env}\nprintf '%s %s' "$DOCKER_HOST" "$SHOAL_LAB_NODE"`;
  const evaluated = (await run(['sh', '-c', script])).stdout;
  t.equal(
    evaluated,
    `unix://${status.nodes[1]?.socket} node2`,
    'a shell can evaluate the output of env',
  );
  t.match(
    (await lab(dir, 'status')).stdout,
    /^NODE +STATE +MANAGER +PID +ADDRESS +NAMESPACE +SOCKET$/m,
  );

  const pings = async () => (await exec('ping', '-c1', '-W0.3', '10.213.0.12')).code === 0;
  t.ok(await pings());
  t.equal((await lab(dir, 'partition', 'node1')).stdout, 'partitioned: node1 | node2\n');
  t.notOk(await pings());
  t.match((await lab(dir, 'status')).stdout, /^partitioned: node1 \| node2$/m);
  t.equal((await lab(dir, 'heal')).code, 0);
  await until('they reach each other', 5_000, pings);

  const refusals: readonly (readonly [readonly string[], number, RegExp])[] = [
    [['exec', 'node9', '--', 'true'], 2, /unknown node node9: the lab has node1, node2/],
    [['env', 'node9'], 2, /unknown node node9/],
    [['partition', 'node9'], 2, /unknown node node9/],
    [['partition', 'node1', 'node1'], 2, /node1 is named twice/],
    [['partition', 'node1,node2'], 2, /at least two groups/],
    [['partition'], 2, /missing required argument 'group'/],
    [['up', '--nodes', 'many'], 2, /--nodes must be a number, not 'many'/],
    [['up', '--nodes', '1000'], 2, /1 to 100 nodes/],
    [['up', '--mtu', '100'], 2, /--mtu must be 1400 to/],
    [
      ['up', '--mtu', '9000'],
      1,
      /was created with different settings \(--mtu 1500\): repeat them, or delete the lab/,
    ],
    [['up', '--driver', 'magic'], 2, /--driver must be auto, kernel, native or portable/],
    [['up', '--managers', '3'], 2, /--managers 3 exceeds the number of nodes \(2\)/],
    [['up', '--managers', '8'], 2, /a lab can have 1 to 7 managers, not 8/],
    [['kill', 'node9'], 2, /unknown node node9/],
    [['kill', 'node1', '--signal', 'HUH'], 2, /--signal must be one of SIGKILL, .*, not 'HUH'/],
    [['start', 'node9'], 2, /unknown node node9/],
  ];
  for (const [args, code, text] of refusals) {
    const ran = await lab(dir, ...args);
    t.equal(ran.code, code, args.join(' '));
    t.match(ran.stderr.trim().split('\n').at(-1), text);
  }
  t.equal((await lab(dir, 'down')).code, 0);
  for (const verb of ['status', 'heal']) {
    const ran = await lab(dir, verb);
    t.equal(ran.code, 1, verb);
    t.match(ran.stderr, /^shoal: no lab in .+: use 'shoal lab up' to start one\n$/);
  }
});

/** Starts `lab up` and waits for a progress message. */
async function upUntil(t: Teardown, dir: string, message: RegExp, nodes = 1): Promise<Running> {
  const running = start(t, [...shoalArgv, 'lab', 'up', '--nodes', `${nodes}`, '--dir', dir]);
  await until(`lab up prints ${message}`, 20_000, () => message.test(running.output()));
  return running;
}

const prefixIn = (text: string) => /namespaces (shoal-\w+)-/.exec(text)?.[1] ?? 'none';
const STEPS = [/creating/, /starting the agent of node1/, /waiting/, /forming the swarm/];

t.test('down removes a lab after up was killed at any step', { skip }, async (t) => {
  for (const step of STEPS) {
    const dir = labFolder(t);
    const up = await upUntil(t, dir, step);
    await up.stop('SIGKILL');
    const prefix = prefixIn(up.output());
    t.not(prefix, 'none');
    const down = await lab(dir, 'down');
    t.equal(down.code, 0, `${step}: ${down.stderr}`);
    await assertRemoved(t, dir, prefix);
  }
});

t.test('lab up completes a lab after an earlier up was killed', { skip }, async (t) => {
  const dir = labFolder(t);
  const up = await upUntil(t, dir, /starting the agent of node2/, 2);
  await up.stop('SIGKILL');
  const status = statusOf(await lab(dir, 'up', '--nodes', '2', '--json'));
  t.match(status.nodes, [{ state: 'ready' }, { state: 'ready' }]);
  t.equal((await agentsOf(dir)).length, 2, 'one agent per node');
  t.equal((await lab(dir, 'down')).code, 0);
  await assertRemoved(t, dir, status.prefix);
});

t.test('an interrupted lab up removes the lab', { skip }, async (t) => {
  for (const [signal, code, step] of [
    ['SIGINT', 130, /starting the agent of node1/],
    ['SIGTERM', 143, /waiting/],
    ['SIGINT', 130, /forming the swarm/],
  ] as const) {
    const dir = labFolder(t);
    const up = await upUntil(t, dir, step);
    const finished = await up.stop(signal);
    t.equal(finished.code, code, finished.stderr);
    t.match(finished.stderr, `lab: ${signal} received: removing the lab\n`);
    await assertRemoved(t, dir, prefixIn(finished.stderr));
  }
});

t.test('the folder of a lab can have a long path', { skip }, async (t) => {
  const parent = scratch(t);
  const dir = `${parent}/${'long'.repeat(25)}`;
  t.teardown(() => lab(dir, 'down'));
  const status = statusOf(await lab(dir, 'up', '--nodes', '1', '--no-swarm', '--json'));
  t.ok((status.nodes[0]?.socket.length ?? 999) <= 100, 'the socket path is within the limit');
  t.equal((await lab(dir, 'exec', 'node1', '--', ...shoalArgv, 'status', '--json')).code, 0);
  t.equal((await lab(dir, 'down')).code, 0);
  await assertRemoved(t, dir, status.prefix);
  t.notOk(existsSync(status.nodes[0]?.socket ?? ''));
});
