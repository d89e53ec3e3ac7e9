import { existsSync, readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { join } from 'node:path';
import t from 'tap';
import type { RecoveryReport } from '../../src/agent/swarm/recovery-report.ts';
import { formatHistory, historyPathOf, summarizeHistory } from '../../src/cli/history.ts';
import { explainRestore, formatSnapshot, type SnapshotInfo } from '../../src/cli/snapshot.ts';
import type { HistoryItem } from '../../src/model/history.ts';
import { formatRecovery } from '../../src/setup/recover.ts';
import { startOnTerminal } from './pty.ts';
import { fakeAgent, scratch, shoal } from './shoal.ts';

const described = {
  clusterId: 'swarm1',
  cluster: 'default',
  version: 13,
  index: 19,
  term: 2,
  createdAt: '2026-01-02T03:04:05.678Z',
  sizeBytes: 10515,
  objects: { cluster: 1, node: 2, network: 0, secret: 1, secrets: 1 },
  nodes: [
    { id: 'n1', hostname: 'alpha', role: 'manager', manager: '10.0.0.1:2377' },
    { id: 'n2', hostname: 'beta', role: 'worker' },
  ],
  networks: [],
  secrets: ['password'],
  configs: [],
} as unknown as SnapshotInfo;

const holds = {
  nodeId: 'n1',
  address: '10.0.0.1:2377',
  raftId: 1,
  role: 'candidate',
  term: 4,
  leader: 0,
  lastIndex: 30,
  commitIndex: 29,
  appliedIndex: 28,
  version: 17,
  members: [
    { raftId: 1, voter: true, nodeId: 'n1', address: '10.0.0.1:2377' },
    { raftId: 2, voter: true, nodeId: 'n2', address: '10.0.0.2:2377' },
    { raftId: 3, voter: true, nodeId: 'n3', address: '10.0.0.3:2377' },
  ],
};

const report = {
  hasLeader: false,
  quorum: { voters: 3, needed: 2, reachable: 1 },
  self: holds,
  others: [
    { nodeId: 'n2', unreachable: 'connection refused' },
    { nodeId: 'n3', unreachable: 'timeout' },
  ],
  best: 'n1',
  advice: 'bring them back',
} as unknown as RecoveryReport;

t.test('saves a snapshot atomically, readable only by its owner', async (t) => {
  const bytes = 'head\n'.repeat(1000);
  const agent = await fakeAgent(t, () => ({ status: 200, body: bytes }));
  const env = { SHOAL_SOCKET: agent.socket };
  const folder = scratch(t);
  const file = join(folder, 'a.snapshot');
  const saved = await shoal(['snapshot', 'save', file], env);
  t.match(saved, { code: 0, stdout: new RegExp(`^${file}: 5000 bytes; contains all secrets`) });
  t.equal(readFileSync(file, 'utf8'), bytes);
  t.equal(statSync(file).mode & 0o777, 0o600);
  t.strictSame(readdirSync(folder), ['a.snapshot'], 'no temporary file is left');

  writeFileSync(file, 'precious');
  t.match(await shoal(['snapshot', 'save', file], env), {
    code: 2,
    stdout: '',
    stderr: `shoal: ${file} exists: use --force to overwrite it\n`,
  });
  t.equal(readFileSync(file, 'utf8'), 'precious');
  t.equal((await shoal(['snapshot', 'save', file, '--force'], env)).code, 0);
  t.equal(readFileSync(file, 'utf8'), bytes);
  t.match(await shoal(['snapshot', 'save', join(folder, 'no/such/folder')], env), {
    code: 1,
    stderr: /^shoal: ENOENT.*\n$/,
  });
});

t.test('keeps the old snapshot if the download fails', async (t) => {
  const socket = join(scratch(t), 'agent.sock');
  const server = createServer((request, response) => {
    if (request.url !== '/shoal/v1/snapshot') return response.writeHead(404).end();
    return response.write('half of it', () => response.destroy());
  });
  await new Promise<void>((done) => server.listen(socket, done));
  t.teardown(() => server.close());
  const file = join(scratch(t), 'a');
  writeFileSync(file, 'old');
  const cut = await shoal(['snapshot', 'save', file, '--force', '--socket', socket]);
  t.match(cut, { code: 1, stderr: /^shoal: request to the agent on .* failed: .*\n$/ });
  t.equal(readFileSync(file, 'utf8'), 'old');
  t.notOk(existsSync(`${file}.partial`));

  const agent = await fakeAgent(t, () => ({ status: 503, body: { message: 'locked', code: 'X' } }));
  const refused = await shoal(['snapshot', 'save', file, '--force', '--socket', agent.socket]);
  t.match(refused, { code: 1, stderr: 'shoal: locked\n' });
  t.equal(readFileSync(file, 'utf8'), 'old');
});

t.test('a rotation of the CA names the nodes that are not ready', async (t) => {
  const nodes = ['ready', 'down'].map((State, i) => ({
    ID: `n${i}`,
    Description: { Hostname: `host${i}` },
    Status: { State },
  }));
  let RootRotationInProgress = true;
  const agent = await fakeAgent(t, ({ path }) => {
    if (!path.endsWith('/nodes'))
      return { status: 200, body: { Version: { Index: 1 }, Spec: {}, RootRotationInProgress } };
    RootRotationInProgress = false;
    return { status: 200, body: nodes };
  });
  t.match(await shoal(['swarm', 'ca', '--rotate', '--socket', agent.socket]), {
    code: 0,
    stderr: /certificates; not ready: host1\n/,
  });
});

t.test('inspects a snapshot and restores it only with --force', async (t) => {
  const agent = await fakeAgent(t, ({ path }) => ({
    status: 200,
    body: path.endsWith('restore') ? { nodeId: 'n9', notes: ['rotate the keys'] } : described,
  }));
  const env = { SHOAL_SOCKET: agent.socket };
  const file = join(scratch(t), 'a.snapshot');
  writeFileSync(file, '');
  const shown = await shoal(['snapshot', 'inspect', file], env);
  t.match(shown, { code: 0, stdout: `${formatSnapshot(described)}\n` });
  t.match(shown.stdout, /^Objects: {2}cluster 1, node 2, secret 1$/m);
  t.match(shown.stdout, /^n1 +alpha +manager +10\.0\.0\.1:2377$/m);
  t.strictSame(
    JSON.parse((await shoal(['snapshot', 'inspect', file, '--json'], env)).stdout),
    described,
  );
  const { calls } = agent;
  t.strictSame(calls.at(-1)?.body, { path: file }, 'the path is absolute');

  const before = calls.length;
  const effects = await shoal(['snapshot', 'restore', file], env);
  t.match(effects, {
    code: 2,
    stdout: '',
    stderr: /nothing changed: use --force to restore the snapshot\n$/,
  });
  t.match(effects.stderr, explainRestore(described));
  t.strictSame(
    calls.slice(before).map(({ path }) => path),
    ['/shoal/v1/snapshot/inspect'],
    'no other request was sent',
  );
  const restored = await shoal(['snapshot', 'restore', file, '--force'], env);
  t.match(restored, { code: 0, stdout: 'restored: node n9 is now the manager of swarm swarm1\n' });
  t.match(
    restored.stderr,
    /only manager of that swarm/,
    'the effects are printed with --force too',
  );
  t.strictSame(calls.at(-1), {
    method: 'POST',
    path: '/shoal/v1/snapshot/restore',
    body: { path: file },
  });
  t.match(await shoal(['snapshot', 'inspect', '/no/such/file'], env), {
    code: 2,
    stderr: 'shoal: no such file: /no/such/file\n',
  });
});

t.test('shows all managers and recovers only with --force', async (t) => {
  let answer = report;
  const agent = await fakeAgent(t, ({ method }) => ({
    status: 200,
    body: method === 'GET' ? answer : { nodeId: 'n1' },
  }));
  const env = { SHOAL_SOCKET: agent.socket };
  const shown = await shoal(['recover'], env);
  t.match(shown, { code: 0, stderr: '', stdout: `${formatRecovery(report)}\n` });
  t.match(shown.stdout, /^NODE +ADDRESS +ROLE +TERM +LAST +COMMIT +APPLIED +VERSION +REACHABLE$/m);
  t.match(shown.stdout, /^n1 \* +10\.0\.0\.1:2377 +candidate +4 +30 +29 +28 +17 +yes$/m);
  t.match(shown.stdout, /^n2 +10\.0\.0\.2:2377 .* no: connection refused$/m);
  t.match(shown.stdout, /^Quorum: +2 of 3 managers needed, 1 reachable$/m);
  t.match(shown.stdout, /^Advice: +bring them back$/m);
  t.strictSame(JSON.parse((await shoal(['recover', '--json'], env)).stdout), report);
  t.ok(agent.calls.every(({ method }) => method === 'GET'));

  const forced = await shoal(['recover', '--force'], env);
  t.match(forced, { code: 0, stdout: /^recovered: node n1 is now the only manager/ });
  t.match(forced.stderr, /^Quorum:/m, 'the report is printed first');
  t.match(agent.calls.at(-1), { method: 'POST', path: '/shoal/v1/recover', body: { force: true } });

  answer = { ...report, hasLeader: true };
  const count = agent.calls.length;
  t.match(await shoal(['recover', '--force'], env), {
    code: 1,
    stderr: /nothing changed: the managers have a leader, so recovery is not needed\n$/,
  });
  t.equal(agent.calls.length, count + 1, 'no recovery request was sent');
});

t.test('queries the history with the given flags', async (t) => {
  t.equal(historyPathOf({ limit: '5' }), '/shoal/v1/history?limit=5');
  t.equal(historyPathOf({ limit: '100', object: 'a b' }), '/shoal/v1/history?limit=100&object=a+b');
  const item = {
    version: 9,
    atMs: Date.UTC(2026, 0, 2, 3, 4, 5, 6),
    kind: 'node_update',
    action: 'update',
    objectKind: 'node',
    id: '9o03az277g7zjqpfvdtk30mxl',
    name: 'node3',
    note: 'ready → down',
  } as const;
  const line = '2026-01-02T03:04:05.006Z   9         update   node     9o03az277g7z   node3';
  t.match(formatHistory([item]), `${line}   node_update   ready → down`);
  const agent = await fakeAgent(t, () => ({ status: 200, body: [item] }));
  const env = { SHOAL_SOCKET: agent.socket };
  t.match((await shoal(['history', '--all', '--object', 'node3'], env)).stdout, line);
  t.equal(agent.calls[0]?.path, '/shoal/v1/history?limit=100&object=node3');
  t.strictSame(JSON.parse((await shoal(['history', '--json'], env)).stdout), [item]);
  for (const limit of ['0', 'x', '-1', '100000'])
    t.match(await shoal(['history', `--limit=${limit}`], env), {
      code: 2,
      stderr: `shoal: --limit must be a number from 1 to 10000, not '${limit}'\n`,
    });
});

t.test('tells the history in few words, and refuses an unknown object', async (t) => {
  const item = (kind: string, action: HistoryItem['action'], name: string, more = {}) => ({
    version: 1,
    atMs: 0,
    kind,
    action,
    name,
    id: `id-${name}`,
    objectKind: kind.split('_')[0] ?? '',
    ...more,
  });
  const ci = { by: 'ci', role: 'deployer', via: 'ssh', from: '::1', on: 'a' };
  const request = { ...ci, objectKind: 'request' };
  const crash = (id: string, atMs: number) =>
    item('task_status', 'update', `web.1.${id}`, {
      id,
      atMs,
      note: 'failed (task: non-zero exit (3))',
    });
  const items = [
    item('service_create', 'create', 'web'),
    item('attachment_create', 'create', 'web.1.a'),
    crash('a', 1000),
    item('service_status', 'update', 'web'),
    item('node_observe', 'update', 'node2', { note: 'ready → down' }),
    crash('b', 2000),
    item('service_update', 'update', 'web', { ...ci, fields: ['image', 'labels.a'] }),
    item('service_rollback', 'update', 'web', { by: 'shoal', fields: ['image'] }),
    item('exec', 'access', 'web.1.b', { ...request, id: 'b', note: 'POST /containers/b/exec' }),
    item('refusal', 'refuse', '', { ...request, id: '', by: '\x1b[2J', note: 'GET /x: no' }),
    item('service_remove', 'update', 'web'),
    item('service_purge', 'remove', 'web'),
  ];
  const details = '(deployer, ssh, ::1 to a)';
  t.strictSame(summarizeHistory(items, 100, false).replace(/ {3,}/g, ' | ').split('\n'), [
    'TIME (UTC) | OBJECT | BY | CHANGE',
    '1970-01-01 00:00:00 | service web | created',
    '1970-01-01 00:00:00 | node node2 | ready → down',
    '1970-01-01 00:00:02 | task web.1 | failed 2 times: non-zero exit (3)',
    `1970-01-01 00:00:00 | service web | ci ${details} | updated: image, labels.a`,
    '1970-01-01 00:00:00 | service web | shoal | rolled back after a failure: image',
    `1970-01-01 00:00:00 | request web.1 | ci ${details} | exec: POST /containers/b/exec`,
    `1970-01-01 00:00:00 | request | \\x1b[2J ${details} | refused: GET /x: no`,
    '1970-01-01 00:00:00 | service web | removed',
  ]);
  t.equal(summarizeHistory(items, 1, false).split('\n').length, 2, 'the limit counts shown rows');
  const agent = await fakeAgent(t, ({ path }) => ({
    status: 200,
    body: path.includes('object=') ? [] : items,
  }));
  const ask = (object: string) => shoal(['history', '--object', object, '--socket', agent.socket]);
  t.match(await ask('wep'), {
    code: 0,
    stderr: 'warning: the history has no change of wep: did you mean web?\n',
  });
  const terminal = startOnTerminal(
    t,
    'stty cols 200; $SHOAL history; stty cols 80; $SHOAL history',
    { SHOAL_SOCKET: agent.socket },
  );
  const shown = await terminal.finished;
  t.match(shown, { code: 0, output: /^TIME \(UTC\) +OBJECT +BY +CHANGE/ });
  t.match(shown.output, /\nTIME \(UTC\) +OBJECT +CHANGE\r\n[\s\S]*\n {2}by: ci /, 'at 80 columns');
  t.match(await ask('secret'), { code: 0, stderr: /^$/ }, 'a kind is always known');
});

t.test('prints flows and published ports', async (t) => {
  const flow = {
    client: '2001:db8::1',
    clientPort: 4000,
    port: 'tcp/80',
    serviceId: 's1',
    serviceName: 'web',
    ageMs: 65_000,
  };
  const taken = {
    ...flow,
    client: '192.0.2.1',
    taskId: '9o03az277g7zjqpfvdtk30mxl',
    backend: '10.0.0.5:8080',
    ageMs: 3_900_000,
    bytesUp: 999,
    bytesDown: 12_345_678,
  };
  const port = {
    serviceId: 's1',
    serviceName: 'web',
    port: 'tcp/80',
    newFlows: 9,
    openFlows: 2,
    refused: { allow_from: 2, rate: 1 },
    connects: 8,
    failedConnects: 4,
    readyTasks: 3,
    openAt: ['10.0.0.1', '::1'],
    path: 'proxy',
    pathReason: 'shoal.rate is set',
  };
  const agent = await fakeAgent(t, ({ path }) => ({
    status: 200,
    body:
      path === '/shoal/v1/ports'
        ? [port]
        : path.includes('wep')
          ? { total: 0, flows: [] }
          : { total: 6, flows: [flow, taken, { ...taken, taskName: 'web.2' }] },
  }));
  const env = { SHOAL_SOCKET: agent.socket };
  const columns = async (...line: readonly string[]) =>
    (await shoal(line, env)).stdout.split('\n').map((row) => row.split(/ {2,}/));
  const table = await columns('flows', '--open', '--service', 'web', '--limit', '2');
  t.strictSame(table.slice(1, 5), [
    ['[2001:db8::1]:4000', 'tcp/80', 'web', '-', '-', '1m5s', '-', '-'],
    ['192.0.2.1:4000', 'tcp/80', 'web', '9o03az277g7z', '10.0.0.5:8080', '1h5m', '999B', '12.3MB'],
    ['192.0.2.1:4000', 'tcp/80', 'web', 'web.2', '10.0.0.5:8080', '1h5m', '999B', '12.3MB'],
    ['… and 3 more'],
  ]);
  t.equal(agent.calls[0]?.path, '/shoal/v1/flows?limit=2&service=web');
  const [header, row] = await columns('top', 'services');
  t.equal(
    header?.join(),
    'SERVICE,PORT,TOTAL,OPEN,REFUSED,CONNECTS,FAILED,READY TASKS,OPEN AT,PATH',
  );
  t.strictSame(row, [
    'web',
    'tcp/80',
    '9',
    '2',
    '3',
    '8',
    '4',
    '3',
    '10.0.0.1,::1',
    'proxy: shoal.rate is set',
  ]);
  t.strictSame(JSON.parse((await shoal(['top', 'services', '--json'], env)).stdout), [port]);
  t.match(JSON.parse((await shoal(['flows', '--open', '--json'], env)).stdout), { total: 6 });
  t.match(await shoal(['flows', '--open', '--service', 'wep'], env), {
    code: 0,
    stderr: 'warning: no service wep publishes a port on this node: did you mean web?\n',
  });
  t.match(await shoal(['flows', '--limit=10001'], env), { code: 2, stderr: /from 1 to 10000/ });
});

t.test('reports usage errors in one sentence', async (t) => {
  const wrong: readonly (readonly [readonly string[], RegExp])[] = [
    [['snapshot', 'save'], /missing required argument 'file': see 'shoal snapshot save --help'/],
    [['snapshot', 'shave'], /unknown command 'shave'/],
    [['snapshot', 'restore', 'a', 'b'], /too many arguments/],
    [['recover', 'node1'], /too many arguments/],
    [['recover', '--yes'], /unknown option '--yes'/],
    [['history', '--follow'], /unknown option '--follow'/],
  ];
  for (const [args, want] of wrong) {
    const { code, stdout, stderr } = await shoal(args);
    t.equal(code, 2, args.join(' '));
    t.equal(stdout, '');
    t.match(stderr, want);
    t.equal(stderr.split('\n').length, 2);
  }
});
