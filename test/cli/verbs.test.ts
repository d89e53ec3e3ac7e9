import { execFile } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import t, { type Test } from 'tap';
import { skipUnless } from '../support/prerequisites.ts';
import { fakeAgent, shoal } from './shoal.ts';

const run = promisify(execFile);

const node = (ID: string, Hostname: string, more: object = {}) => ({
  ID,
  Version: { Index: 7 },
  Spec: { Labels: { old: '1' }, Role: 'worker', Availability: 'active' },
  Description: { Hostname, Engine: { EngineVersion: '0.10.0' } },
  Status: { State: 'ready' },
  ...more,
});
const nodes = [
  node('n2', 'beta'),
  node('n1', 'alpha', { ManagerStatus: { Leader: true, Reachability: 'reachable' } }),
];

/** A fake agent that answers like a manager. */
function manager(t: Test) {
  return fakeAgent(t, ({ method, path }) => {
    const [route = ''] = path.split('?');
    if (route === '/info')
      return {
        status: 200,
        body: { Swarm: { NodeID: 'n1', NodeAddr: '192.0.2.1', ControlAvailable: false } },
      };
    if (route === '/swarm/init') return { status: 200, body: 'n1' };
    if (route === '/swarm')
      return {
        status: 200,
        body: {
          Version: { Index: 3 },
          Spec: { Name: 'default' },
          JoinTokens: { Worker: 'TW', Manager: 'TM' },
        },
      };
    if (route === '/nodes') return { status: 200, body: nodes };
    if (method === 'GET' && route.startsWith('/nodes/'))
      return {
        status: 200,
        body: nodes.find(({ ID, Description }) =>
          [ID, Description.Hostname].includes(route.slice(7)),
        ),
      };
    if (route === '/networks/create') return { status: 201, body: { Id: 'net1' } };
    if (route === '/networks')
      return {
        status: 200,
        body: [{ Id: 'abcdefghijklmnop', Name: 'mesh', Driver: 'overlay', Scope: 'swarm' }],
      };
    return { status: 200, body: [] };
  });
}

t.test('initializes and joins a swarm with docker’s output', async (t) => {
  const agent = await manager(t);
  const env = { SHOAL_SOCKET: agent.socket };
  const made = await shoal(['swarm', 'init', '--advertise-addr', '192.0.2.1'], env);
  t.match(made, { code: 0, stderr: '' });
  t.match(made.stdout, /^Swarm initialized: current node \(n1\) is now a manager\.\n\n/);
  t.match(made.stdout, /\n {4}shoal swarm join --token TW 192\.0\.2\.1:2377\n/);
  t.match(agent.calls[0], {
    method: 'POST',
    path: '/swarm/init',
    body: { AdvertiseAddr: '192.0.2.1', ListenAddr: '0.0.0.0:2377', SubnetSize: 24 },
  });
  const joined = await shoal(['swarm', 'join', '--token', 'TW', '192.0.2.1'], env);
  t.equal(joined.stdout, 'This node joined a swarm as a worker.\n');
  t.match(
    agent.calls.find(({ path }) => path === '/swarm/join'),
    {
      body: { RemoteAddrs: ['192.0.2.1:2377'], JoinToken: 'TW' },
    },
  );
  t.equal((await shoal(['swarm', 'join-token', '-q', 'manager'], env)).stdout, 'TM\n');
  await shoal(['swarm', 'join-token', '--rotate', 'worker'], env);
  t.ok(agent.calls.some(({ path }) => path === '/swarm/update?version=3&rotateWorkerToken=true'));
  t.match(await shoal(['swarm', 'join-token', 'boss'], env), {
    code: 2,
    stderr: /role must be worker or manager, not 'boss'/,
  });
  t.match(await shoal(['swarm', 'join', 'x'], env), { code: 2, stderr: /--token is required/ });
});

t.test('lists and updates nodes', async (t) => {
  const agent = await manager(t);
  const env = { SHOAL_SOCKET: agent.socket };
  const listed = await shoal(['node', 'ls'], env);
  t.strictSame(
    listed.stdout.split('\n').map((line) => line.split(/ {2,}/)),
    [
      ['ID', 'HOSTNAME', 'STATUS', 'AVAILABILITY', 'MANAGER STATUS', 'ENGINE VERSION'],
      ['n1 *', 'alpha', 'Ready', 'Active', 'Leader', '0.10.0'],
      ['n2', 'beta', 'Ready', 'Active', '0.10.0'],
      [''],
    ],
  );
  const flags = ['--availability', 'drain', '--label-add', 'zone=a', '--label-rm', 'old'];
  t.equal((await shoal(['node', 'update', ...flags, 'beta'], env)).stdout, 'beta\n');
  t.match(agent.calls.at(-1), {
    path: '/nodes/n2/update?version=7',
    body: { Role: 'worker', Availability: 'drain', Labels: { zone: 'a' } },
  });
  await shoal(['node', 'promote', 'beta'], env);
  t.match(agent.calls.at(-1), { body: { Role: 'manager' } });
  await shoal(['node', 'rm', '-f', 'beta'], env);
  t.match(agent.calls.at(-1), { method: 'DELETE', path: '/nodes/n2?force=1' });
  t.match(await shoal(['node', 'update', 'beta'], env), {
    code: 2,
    stderr: /nothing to update/,
  });
});

t.test('promoting a node warns only if it is down', async (t) => {
  const agent = await fakeAgent(t, ({ path }) => ({
    status: 200,
    body: node('n', 'a', { Status: { State: path.slice('/nodes/'.length) } }),
  }));
  const result = await shoal(['node', 'promote', 'ready', 'down'], { SHOAL_SOCKET: agent.socket });
  t.has(result, { code: 0, stdout: 'ready\ndown\n' });
  t.match(result.stderr, /^warning: down is down, and joins the quorum only if it returns.*\n$/);
});

t.test('a change of roles warns if it leaves two managers', async (t) => {
  const run = async (managers: string, line: string) => {
    const all = [...'abcd'].map((id) =>
      node(id, id, { Spec: { Role: managers.includes(id) ? 'manager' : 'worker' } }),
    );
    const agent = await fakeAgent(t, ({ path }) => ({
      status: 200,
      body: path === '/nodes' ? all : (all.find(({ ID }) => path === `/nodes/${ID}`) ?? {}),
    }));
    return shoal(['node', ...line.split(' ')], { SHOAL_SOCKET: agent.socket });
  };
  const warning = /^warning: two managers tolerate no failure.*\n$/;
  for (const [managers, line, stderr] of [
    ['a', 'promote b', warning],
    ['a', 'update --role manager b', warning],
    ['abcd', 'demote a b', warning],
    ['a', 'promote b c', /^$/],
    ['abc', 'demote b c', /^$/],
    ['ab', 'update --label-add x=y b', /^$/],
  ] as const)
    t.match(await run(managers, line), { code: 0, stderr }, `${managers}: ${line}`);
});

t.test('creates and lists networks', async (t) => {
  const agent = await manager(t);
  const env = { SHOAL_SOCKET: agent.socket };
  const flags = [
    '--attachable',
    '--subnet',
    '10.5.0.0/24',
    '--gateway',
    '10.5.0.1',
    '--label',
    'a=b',
  ];
  t.equal((await shoal(['network', 'create', ...flags, 'mesh'], env)).stdout, 'net1\n');
  t.match(agent.calls[0], {
    path: '/networks/create',
    body: {
      Name: 'mesh',
      Driver: 'overlay',
      Attachable: true,
      Labels: { a: 'b' },
      IPAM: { Config: [{ Subnet: '10.5.0.0/24', Gateway: '10.5.0.1' }] },
    },
  });
  t.match(
    (await shoal(['network', 'ls'], env)).stdout,
    /\nabcdefghijkl {3}mesh {6}overlay {3}swarm\n/,
  );
  t.match(await shoal(['network', 'create', '--gateway', '10.0.0.1', 'x'], env), { code: 2 });
});

t.test('port-forward outlasts a lost quorum, and ends when its service is removed', async (t) => {
  const statuses = [200, 404, 503, 404, 404];
  const answers: Record<string, unknown> = {
    '/tasks': [{ ID: 't', Slot: 1, NodeID: 'n1', Status: { State: 'running' } }],
    '/nodes': nodes,
    '/shoal/v1/nodes/n1/tasks/t/ports': { listening: [80] },
  };
  const { socket } = await fakeAgent(t, ({ path }) =>
    path === '/services/web'
      ? { status: statuses.shift() ?? 500, body: { ID: 's', Spec: { Name: 'web' } } }
      : { status: 200, body: answers[path.split('?')[0] ?? ''] },
  );
  const { code, stderr } = await shoal(['port-forward', 'web.1', ':80'], { SHOAL_SOCKET: socket });
  t.strictSame(
    [code, stderr, statuses],
    [1, 'shoal: service web was removed, so its ports are no longer forwarded\n', []],
  );
});

t.test('the help and the manual name the same exit codes of exec', async (t) => {
  const help = (await shoal(['service', 'exec', '--help'])).stdout;
  const manual = /^- The exit code is that of the command.*/m.exec(
    readFileSync('docs/reference/exec.md', 'utf8'),
  )?.[0];
  for (const text of [help, manual])
    t.match(
      text,
      /127 if the command was not found.*126 if\sit is not executable.*125 if the task/s,
    );
});

t.test('installs the docker CLI plugin', { skip: skipUnless('docker') }, async (t) => {
  const agent = await manager(t);
  const config = t.testdir({});
  const installed = await shoal(['plugin', 'install', '--dir', join(config, 'cli-plugins')]);
  t.match(installed, { code: 0 });
  const call = (...args: string[]) =>
    run('docker', args, {
      env: { ...process.env, DOCKER_CONFIG: config, SHOAL_SOCKET: agent.socket },
    });
  t.match((await call('shoal', 'node', 'ls')).stdout, /n1 \* +alpha/);
  t.match((await call('--help')).stdout, /shoal\* +Overlay networks, stacks and services/);
  await shoal(['plugin', 'uninstall', '--dir', join(config, 'cli-plugins')]);
  await t.rejects(call('shoal', 'node', 'ls'));
});
