import { randomBytes } from 'node:crypto';
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { Lab } from '../../src/lab/lab.ts';
import { netnsNames } from '../../src/lab/tools.ts';
import { CLI_WAIT, type Finished, root, scratch, shoal, startShoal } from '../cli/shoal.ts';
import { makeNetns } from '../support/netns-fixture.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';

const skip = skipUnless('lab', 'ping');

t.test('attaches a namespace and runs a command that reaches it by name', { skip }, async (t) => {
  const prefix = `shl-${randomBytes(3).toString('hex')}`;
  const dir = join(scratch(t), 'lab');
  const lab = new Lab({ dir, prefix });
  t.teardown(() => lab.down());
  const inNode = (node: string, ...command: string[]): Promise<Finished> =>
    shoal([
      'lab',
      'exec',
      node,
      '--dir',
      dir,
      '--',
      process.execPath,
      join(root, 'dist/main.js'),
      ...command,
    ]);
  const post = (path: string, body: unknown) =>
    shoal([
      'lab',
      'exec',
      'node1',
      '--dir',
      dir,
      '--',
      ...[
        'curl',
        '-s',
        '--unix-socket',
        lab.node('node1').socket,
        '-H',
        'Content-Type: application/json',
      ],
      ...['-d', JSON.stringify(body), `http://shoal${path}`],
    ]);

  const { nodes } = await lab.up({ nodes: 2 });
  t.match(nodes, [{ state: 'ready' }, { state: 'ready' }]);
  const pid = nodes[0]?.pid;
  const argv = readFileSync(`/proc/${pid}/cmdline`, 'utf8').split('\0');
  t.match(argv.slice(1), [/^--max-semi-space-size=/], 'has the memory settings');
  await post('/networks/create', { Name: 'mesh', Driver: 'overlay', Attachable: true });

  const blue = makeNetns(t);
  await until('node1 knows the network', CLI_WAIT, async () => {
    const attached = await inNode(
      'node1',
      'network',
      'attach',
      'mesh',
      '--netns',
      blue.name,
      '--name',
      'blue',
    );
    return attached.code === 0;
  });
  t.match((await inNode('node1', 'network', 'attachments')).stdout, / mesh +blue +shl-\w+ +eth0 /);

  // The name may resolve before the other node knows the address of the sender.
  const script =
    'for i in $(seq 50); do getent ahostsv4 blue && break; sleep 0.1; done; ping -c25 -i0.2 -W2 blue; exit 4';
  const ran = await inNode(
    'node2',
    'run',
    '--network',
    'mesh',
    '--name',
    'red',
    '--',
    'sh',
    '-c',
    script,
  );
  t.equal(ran.code, 4);
  t.match(ran.stdout, /, [1-9]\d* received/);
  t.match(
    (await inNode('node2', 'network', 'attachments')).stdout,
    /^ID[^\n]*\n$/,
    'detached after the command exited',
  );

  t.equal((await inNode('node1', 'network', 'detach', 'mesh', '--netns', blue.name)).code, 0);
  t.notMatch(blue.ip('-br', 'link'), /eth0/);
});

t.test('removes an interrupted lab', { skip }, async (t) => {
  const dir = join(scratch(t), 'lab');
  const { child, finished } = startShoal(['lab', 'up', '--dir', dir, '--no-swarm']);
  let said = '';
  child.stderr?.on('data', (text) => {
    said += text;
  });
  await until('agents are starting', CLI_WAIT, () => said.includes('starting the agent of node1'));
  const prefix = /namespaces (shoal-\w+)-/.exec(said)?.[1] ?? 'none';
  t.teardown(() => new Lab({ dir, prefix }).down());
  child.kill('SIGINT');
  const { code, stderr } = await finished;
  t.equal(code, 130);
  t.match(stderr, /SIGINT received: removing the lab/);
  t.strictSame(netnsNames(`${prefix}-`), []);
  t.notOk(existsSync(dir));
});

t.test('keeps an existing lab when up is interrupted', { skip }, async (t) => {
  const lab = new Lab({ dir: join(scratch(t), 'lab') });
  t.teardown(() => lab.down());
  await lab.raise({ nodes: 1 });
  const { child, finished } = startShoal(['lab', 'up', '--dir', lab.dir]);
  child.stderr?.once('data', () => child.kill('SIGINT'));
  t.match(await finished, { code: 130, stderr: /the lab is kept/ });
  t.strictSame(netnsNames(lab.node('node1').netns), [lab.node('node1').netns]);
});

t.test('repeats up and down without effect', { skip }, async (t) => {
  const dir = join(scratch(t), 'lab');
  t.teardown(() => new Lab({ dir }).down());
  const args = ['--dir', dir, '--no-swarm', '--nodes', '2', '--driver', 'portable', '--json'];
  const first = JSON.parse((await shoal(['lab', 'up', ...args])).stdout);
  t.match(first.nodes, [{ state: 'inactive' }, { state: 'inactive' }]);
  const second = JSON.parse((await shoal(['lab', 'up', ...args])).stdout);
  t.strictSame(second, first, 'the same agents');
  t.equal((await shoal(['lab', 'down', '--dir', dir])).code, 0);
  t.equal((await shoal(['lab', 'down', '--dir', dir])).code, 0);
  t.strictSame(netnsNames(`${first.prefix}-`), []);
});

t.test('follows an agent that a user has replaced', { skip }, async (t) => {
  const lab = new Lab({ dir: join(scratch(t), 'lab') });
  t.teardown(() => lab.down());
  const readPid = async () => (await lab.status()).nodes[0]?.pid;
  await lab.up({ nodes: 1, swarm: false });
  const first = await readPid();
  const { dataDir, socket } = lab.node('node1');
  const { finished } = startShoal([
    ...['lab', 'exec', 'node1', '--dir', lab.dir, '--', process.execPath],
    ...[join(root, 'dist/main.js'), 'agent', `--data-dir=${dataDir}`, '--socket', socket],
    ...['--engine-socket', 'none', '--replace'],
  ]);
  await until(
    'the new agent is listed',
    CLI_WAIT,
    async () => ((await readPid()) ?? first) !== first,
  );
  const second = await readPid();
  await lab.startAgent('node1');
  t.equal(await readPid(), second, 'start keeps it');
  await t.rejects(lab.replaceAgent('node1', { extraFlags: ['--gossip-port', 'x'] }), /exited/);
  await lab.signalAgent('node1', 'SIGKILL');
  await finished;
  t.match((await lab.status()).nodes, [{ state: 'stopped' }]);
});
