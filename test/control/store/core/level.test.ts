import t from 'tap';
import type { CommandBody, Transaction } from '../../../../src/control/store/core/command.ts';
import { isCommand } from '../../../../src/control/store/core/decide.ts';
import {
  clusterLevel,
  levelObstacles,
  levelRefusal,
  nextLevel,
} from '../../../../src/control/store/core/level.ts';
import { ONLY_ROW } from '../../../../src/control/store/core/state.ts';
import { SUPPORTED_LEVEL } from '../../../../src/model/feature-level.ts';
import type {
  ContainerSpec,
  NewTask,
  TaskSpec,
  TaskStatus,
  UpdateStatus,
} from '../../../../src/model/service-model.ts';
import type { Labels, NodeObject } from '../../../../src/model/swarm-model.ts';
import { nodeOf } from '../../orchestrate/objects.ts';
import { CLUSTER_SPEC, nodeId } from '../../support.ts';
import { secretId, serviceId, taskId } from './commands.ts';
import {
  createAttachment,
  createNetwork,
  createService,
  SeededStore,
  summarize,
} from './seeded-store.ts';

const MANAGER = { spec: nodeOf('a', { role: 'manager' }).spec };
const RAFT_MEMBER = { manager: { raftId: 1, address: '192.0.2.1:2377' } };
const STATUS = { state: 'running', atMs: 1, message: '' } as const;
const SERVED = { tcp: [80], udp: [] };

const raise = (level: number) => ({ kind: 'cluster_level', level }) as const;
const withContainer = (more: Partial<ContainerSpec>) =>
  createService('web', { task: { container: { image: 'host', ...more } } });
const placed = (placement: NonNullable<TaskSpec['placement']>) =>
  createService('web', { task: { container: { image: 'host' }, placement } });
const matching = (pattern: string) => placed({ constraints: [`node.hostname==${pattern}`] });
const labelSwarm = (labels: Labels): CommandBody => ({
  kind: 'cluster_update',
  version: 1,
  spec: { ...CLUSTER_SPEC, labels },
  joinTokens: {},
});

/** Asserts that the command is accepted at `level`, and refused below it. */
function checkLevels(
  test: Pick<typeof t, 'equal' | 'match'>,
  rows: readonly (readonly [string, number, CommandBody | Transaction])[],
): void {
  for (const [title, level, command] of rows) {
    test.equal(levelRefusal(new SeededStore(level).state, command), undefined, title);
    if (level === 1) continue;
    const message = new RegExp(
      `needs feature level ${level}, and the swarm has level ${level - 1}:`,
    );
    const refusal = levelRefusal(new SeededStore(level - 1).state, command);
    test.match(refusal, { code: 'SWARM_UNSUPPORTED', message }, title);
  }
}

t.test('a command needs the level of its newest field', async (t) => {
  const status = (more: Partial<UpdateStatus>): CommandBody => ({
    kind: 'service_status',
    id: serviceId(1),
    specVersion: 1,
    updateStatus: { state: 'updating', message: '', ...more },
  });
  const task = (more: Partial<NewTask>): CommandBody => ({
    kind: 'task_create',
    task: {
      ...{ id: taskId(1), serviceId: serviceId(1), slot: 1, specVersion: 1 },
      desiredState: 'running',
      status: STATUS,
      ...more,
    },
  });
  const report = (...statuses: Partial<TaskStatus>[]): CommandBody => ({
    kind: 'task_status',
    reports: statuses.map((more, n) => ({ taskId: taskId(n), status: { ...STATUS, ...more } })),
  });
  const pin = { kind: 'volume_pin', service: 'db', slot: 1 } as const;
  const account = { keyPem: 'key', thumbprint: 'print' };
  checkLevels(t, [
    ['an attachment', 1, createAttachment('vm', 'net')],
    ['its MAC', 10, createAttachment('vm', 'net', { mac: '52:54:00:00:00:01' })],
    ['an update status', 1, status({})],
    ['a held update', 10, status({ hold: 'wait' })],
    ['awaited nodes', 10, status({ awaitedNodes: ['a'] })],
    ['a task', 1, task({})],
    ['its predecessor', 9, task({ predecessor: SERVED })],
    ['a report', 1, report({})],
    ['a report about data', 9, report({}, { data: {} })],
    ['served ports', 9, report({ serving: SERVED })],
    ['a startup time in any report', 10, report({ serving: { ...SERVED, startupMs: 5 } }, {})],
    ['a pin', 7, pin],
    ['chosen copies', 9, { ...pin, volumes: [] }],
    ['imported writers', 9, { ...pin, sharedWith: ['backup'] }],
    ['an account', 8, { kind: 'acme_account', revision: 0, account }],
    ['held accounts', 9, { kind: 'acme_account', revision: 0, account: { ...account, held: [] } }],
    ['a rollback', 1, { kind: 'service_update', id: serviceId(1), version: 1, authFrom: 'spec' }],
    ['a plain template', 1, withContainer({ hostname: '{{.Task.Slot}}' })],
    ['a condition', 10, withContainer({ hostname: '{{if .Task.Slot}}a{{end}}' })],
    ['a placement without constraints', 1, placed({ maxReplicas: 1 })],
    ['a pattern with eight groups', 1, matching(`/${'(a|b)'.repeat(8)}/`)],
    ['a pattern with nine groups', 4, matching(`/${'(a|b)'.repeat(9)}/`)],
    ['a repeated group before a space', 4, matching('/(a|b)+/ ')],
    ['any part of a transaction', 7, { kind: 'transaction', commands: [report({}), pin] }],
  ]);
});

t.test('a label needs its level only on the objects to which it applies', async (t) => {
  const labels = { 'shoal.policy': 'enforce' };
  const spec = { ...nodeOf('a').spec, labels };
  checkLevels(t, [
    ['a service', 7, createService('web', { labels })],
    ['a container', 7, withContainer({ labels: { 'shoal.privileged': 'true' } })],
    ['a network', 7, createNetwork('net', { labels })],
    ['the swarm', 8, labelSwarm({ 'shoal.acme.email': 'ops@example.org' })],
    ['a node', 1, { kind: 'node_update', nodeId: nodeId(1), version: 1, spec }],
    [
      'a secret',
      1,
      { kind: 'secret_create', id: secretId(1), spec: { name: 'a', labels }, data: '' },
    ],
  ]);
});

t.test('a label that an older release stored needs no level until it changes', async (t) => {
  const store = new SeededStore(6);
  const labels = { 'shoal.policy': 'audit' };
  store.patch('cluster', ONLY_ROW, { spec: { ...CLUSTER_SPEC, labels } });
  t.equal(levelRefusal(store.state, labelSwarm({ ...labels, team: 'a' })), undefined);
  t.match(levelRefusal(store.state, labelSwarm({ 'shoal.policy': 'enforce' })), {
    message: /^label shoal.policy needs feature level 7/,
  });
});

t.test('the level check leaves a command without its fields to the state machine', async (t) => {
  const { state } = new SeededStore(9);
  for (const kind of [
    ...['attachment_create', 'service_status', 'task_create', 'task_status'],
    ...['acme_account', 'credential_create', 'service_create'],
  ])
    t.equal(levelRefusal(state, { kind } as CommandBody), undefined, kind);
});

t.test('each manager that is older or not ready holds the level back', async (t) => {
  const older = 'manager a runs 1, which supports level 6: upgrade it';
  const rows: [string, number, Partial<NodeObject>, string[]][] = [
    ['a manager of that level', 7, { ...MANAGER, ...RAFT_MEMBER }, []],
    ['an older worker', 6, {}, []],
    ['an older manager', 6, { ...MANAGER, ...RAFT_MEMBER }, [older]],
    ['a node that is being promoted', 6, MANAGER, [older]],
    ['a node that is being demoted', 6, RAFT_MEMBER, [older]],
    [
      'a manager that is down',
      7,
      { ...MANAGER, state: 'down' },
      ['manager a is down: start or demote it'],
    ],
  ];
  for (const [title, featureLevel, more, obstacles] of rows) {
    const store = new SeededStore(6);
    store.node('a', { featureLevel }, more);
    t.strictSame(levelObstacles(store.state, 7), obstacles, title);
    t.equal(levelRefusal(store.state, raise(7))?.message, obstacles[0], title);
    t.strictSame(levelObstacles(store.state, 6), [], 'nothing holds back the present level');
  }
});

t.test('the store itself refuses a level that a manager does not support', async (t) => {
  const store = new SeededStore(6);
  store.node('a', { featureLevel: 7 }, MANAGER);
  t.equal(store.refusal(raise(7)), undefined);
  t.equal(
    store.refusal(raise(8)),
    'SWARM_PRECONDITION: node a supports feature level 7, and managers of this swarm need level 8: upgrade it first',
  );
});

t.test('the level never decreases, and raising it keeps the version of the swarm', async (t) => {
  const store = new SeededStore(6);
  const { id, version } = store.row('cluster', ONLY_ROW);
  for (const level of [5, 6]) t.strictSame(store.do(raise(level)), { id, changes: [] });
  store.do(raise(7));
  t.strictSame([clusterLevel(store.state), store.row('cluster', ONLY_ROW).version], [7, version]);
});

t.test('the leader raises the level by one, but skips 9 if all managers support 10', async (t) => {
  for (const [level, featureLevel, next] of [
    [7, 10, 8],
    [8, 9, 9],
    [8, 10, 10],
  ] as const) {
    const store = new SeededStore(level);
    store.node('a', { featureLevel }, MANAGER);
    t.equal(nextLevel(store.state), next, `level ${level} with a manager of ${featureLevel}`);
  }
});

t.test(
  'only skipping level 9 preserves the update order of services with host names',
  async (t) => {
    const site = { labels: { 'shoal.http.host': 'a.example' } };
    for (const [from, to, preserved] of [
      [8, 10, ['former', 'site']],
      [8, 9, []],
      [9, 10, []],
    ] as const) {
      const store = new SeededStore(7);
      for (const name of ['site', 'former', 'removed']) store.service(name, site);
      store.service('plain');
      store.do(store.updateOf('former'));
      store.removeService('removed');
      store.do(raise(from));
      const before = preserved.map((name) => store.row('service', name));
      t.strictSame(
        summarize(store.do(raise(to))),
        ['~cluster only', ...preserved.map((name) => `~service ${name}`)],
        `from ${from} to ${to}`,
      );
      for (const row of before)
        t.strictSame(store.row('service', row.id), { ...row, defaultsToStopFirst: true });
    }
  },
);

t.test('only commands that this version can apply may be proposed', async (t) => {
  const within = (part: unknown) => ({ kind: 'transaction', atMs: 1, commands: [part] });
  for (const [value, isKnown] of [
    [{ ...raise(SUPPORTED_LEVEL), atMs: 1 }, true],
    [{ ...raise(SUPPORTED_LEVEL + 1), atMs: 1 }, false],
    [{ ...raise(1.5), atMs: 1 }, false],
    [{ kind: 'state_check' }, false],
    [{ kind: ['state_check'], atMs: 1 }, false],
    [null, false],
    [undefined, false],
    [within({ kind: 'state_check' }), true],
    [within(null), false],
    [within(undefined), false],
  ] as const)
    t.equal(isCommand(value), isKnown, String(JSON.stringify(value)));
});
