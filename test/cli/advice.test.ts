import { chownSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { ApiServer } from '../../src/api/index.ts';
import { swarmRefusal } from '../../src/api/wire/errors.ts';
import { silentLogger } from '../../src/base/logger.ts';
import { explainRefusal, type LookUp, suggestName } from '../../src/cli/client/advice.ts';
import { AgentClient } from '../../src/cli/client/agent-client.ts';
import { readDockerRefusal } from '../../src/cli/client/docker-refusal.ts';
import { LAB_SHELL_VARIABLE } from '../../src/cli/client/lab-shell.ts';
import { explainUnreachable, OVER_SSH } from '../../src/cli/client/unreachable.ts';
import { explainSystemError } from '../../src/cli/error.ts';
import type { SwarmErrorDetail } from '../../src/model/swarm-error.ts';
import { FakeBackend } from '../api/fake-backend.ts';
import { fc } from '../support/properties.ts';
import { scratch, type Teardown } from './shoal.ts';

const id = (text: string) => text.padEnd(25, '0');
const MEMBERS = [
  { id: id('n1'), hostname: 'node1', role: 'manager', isSelf: false },
  { id: id('n2'), hostname: 'node2', role: 'worker', isSelf: true },
];

async function connect(t: Teardown, backend: FakeBackend): Promise<AgentClient> {
  const socketPath = join(scratch(t), 'api.sock');
  const nodes = { list: () => MEMBERS, upstream: () => assertUnused() };
  const api = await ApiServer.listen({ socketPath }, { backend, log: silentLogger, nodes });
  t.teardown(() => api.close());
  return new AgentClient(socketPath);
}

function assertUnused(): never {
  throw new Error('no test asks another node');
}

const messageOf = (answer: Promise<unknown>) =>
  answer.then(
    () => 'no error',
    (error: Error) => error.message,
  );
const createMesh = (client: AgentClient) =>
  client.call('POST', '/networks/create', { Name: 'mesh', Driver: 'overlay' });

/** The text for an error of the swarm, on an agent that has these answers. */
function explain(detail: SwarmErrorDetail, answers: Record<string, unknown> = {}, text = 'why') {
  const { status, message } = swarmRefusal(detail, text, { byControlPlane: true });
  const lookUp = (async (path) => answers[path]) as LookUp;
  const refused = { socket: '/s', path: '/x', status, message, code: undefined, isAgent: true };
  return explainRefusal(refused, lookUp);
}

t.test('a worker names the managers, and a node without a swarm says how to get one', async (t) => {
  const worker = await connect(t, FakeBackend.worker());
  const advice = 'this node is a worker, not a swarm manager: run the command on a manager (node1)';
  t.equal(await messageOf(createMesh(worker)), advice);
  t.equal(await messageOf(worker.get('/services')), advice);
  t.equal(
    await messageOf(createMesh(await connect(t, new FakeBackend()))),
    "this node is not part of a swarm: run 'shoal swarm init' or 'shoal swarm join'",
  );
});

t.test('a mistyped name gets the nearest one', async (t) => {
  const client = await connect(t, FakeBackend.manager());
  await createMesh(client);
  t.equal(
    await messageOf(client.get('/networks/mseh')),
    'network mseh not found: did you mean mesh?',
  );
  t.equal(await messageOf(client.get('/nodes/nde2')), 'node nde2 not found: did you mean node2?');
  t.equal(
    await messageOf(client.get('/services/x')),
    "service x not found: see 'shoal service ls'",
  );
  t.equal(suggestName('service', 'wbe', ['db', 'web']), 'did you mean web?');
  t.equal(await client.find('/networks/mseh'), undefined);
});

t.test('an agent that lacks a route needs an upgrade', async (t) => {
  const client = await connect(t, FakeBackend.manager());
  const ask = (path: string) => messageOf(client.call('GET', path));
  t.match(
    await ask('/shoal/v1/later'),
    /^the agent's version of shoal does not support this: run 'shoal node upgrade'/,
  );
  t.equal(
    await ask(`/shoal/v1/nodes/${id('n2')}/later`),
    "the version of shoal on node node2 does not support this: run 'shoal node upgrade'",
  );
});

t.test('objects have their names', async (t) => {
  const answers = {
    '/shoal/v1/nodes': MEMBERS,
    '/shoal/v1/attachments': [{ id: id('a'), name: 'blue' }],
    [`/networks/${id('m')}`]: { Name: 'mesh' },
    [`/services/${id('s')}`]: { Spec: { Name: 'web' } },
    [`/tasks/${id('t')}`]: { ServiceID: id('s'), Slot: 2 },
    [`/tasks/${id('g')}`]: { ServiceID: id('s'), NodeID: id('n2') },
  };
  for (const [by, name] of [
    [`service ${id('s')}`, 'service web'],
    [`task ${id('t')}`, 'task web.2'],
    [`task ${id('g')}`, 'task web on node node2'],
    [`task ${id('a')}`, 'attachment blue'],
    [`task ${id('gone')}`, `task ${id('gone')}`],
  ] as const) {
    const text = await explain({ code: 'SWARM_IN_USE', kind: 'network', id: id('m'), by }, answers);
    t.equal(text.split(':')[0], `network mesh is in use by ${name}`);
  }
  t.match(
    await explain({ code: 'SWARM_NODE_NOT_DOWN', nodeId: id('n2') }, answers),
    /^node node2 is not down and can't be removed: .*--force$/,
  );
  const taken = `port '80' is already in use by service 'web' (${id('s')}) as an ingress port`;
  t.equal(
    await explain({ code: 'SWARM_INVALID' }, {}, taken),
    "port '80' is already in use by service 'web' as an ingress port: publish another port",
  );
});

t.test("Docker's bare errors get a next step", async (t) => {
  const by = 'the following service: web';
  const cases: [SwarmErrorDetail, RegExp, string?][] = [
    [{ code: 'SWARM_NAME_TAKEN', kind: 'service', name: 'a' }, /^service a already exists: choose/],
    [
      { code: 'SWARM_NAME_TAKEN', kind: 'network', name: 'a' },
      /^network with name a already exists: choose/,
    ],
    [
      { code: 'SWARM_NAME_TAKEN', kind: 'secret', name: 'a' },
      /^secret a already exists: .*--secret-add/,
    ],
    [
      { code: 'SWARM_NAME_TAKEN', kind: 'config', name: 'a' },
      /^config a already exists: .*--config-add/,
    ],
    [{ code: 'SWARM_IN_USE', kind: 'secret', id: 'a', by }, /service: web: .*--secret-rm/],
    [{ code: 'SWARM_IN_USE', kind: 'config', id: 'a', by }, /service: web: .*--config-rm/],
    [{ code: 'SWARM_NOT_ATTACHABLE', network: 'a' }, /not manually attachable: .*--attachable/],
    [
      { code: 'SWARM_PRECONDITION' },
      /swarm: promote another node first$/,
      'attempting to demote the last manager of the swarm',
    ],
  ];
  for (const [detail, expected, text] of cases) t.match(await explain(detail, {}, text), expected);
  const joining = { '/info': { Swarm: { LocalNodeState: 'pending' } } };
  t.match(await explain({ code: 'SWARM_ALREADY_ACTIVE' }, joining), /still trying to join/);
  t.notMatch(await explain({ code: 'SWARM_ALREADY_ACTIVE' }), /still trying to join/);
});

t.test('an overlapping subnet names the networks that it conflicts with', async (t) => {
  const message = 'Pool overlaps with other one on this address space';
  const network = (Name: string, ...subnets: string[]) => ({
    Name,
    Scope: 'swarm',
    IPAM: { Config: subnets.map((Subnet) => ({ Subnet })) },
  });
  const networks = [network('a', '10.9.1.0/24', 'fd00:1::/64'), network('b', '10.9.2.0/24')];
  const lookUp = (async () => networks) as LookUp;
  const refused = {
    socket: '/s',
    path: '/x',
    status: 400,
    message,
    code: undefined,
    isAgent: true,
  };
  for (const [subnet, named] of [
    ['10.9.0.0/16', ' (a has 10.9.1.0/24, b has 10.9.2.0/24)'],
    ['10.9.2.128/25', ' (b has 10.9.2.0/24)'],
    ['fd00:1::/48', ' (a has fd00:1::/64)'],
    ['10.8.0.0/24', ''],
  ] as const)
    t.equal(
      await explainRefusal({ ...refused, body: network('new', subnet) }, lookUp),
      `${message}${named}: choose another subnet, or omit it to get a free one`,
    );
});

t.test('a refused change names the full disk, or the managers that are lost', async (t) => {
  const noQuorum = { code: 'SWARM_NO_QUORUM' } as const;
  const full = { '/shoal/v1/status': { raft: { readOnly: true } } };
  t.match(await explain(noQuorum, full), /^this manager's disk is full.*free some space/);
  const manager = (Hostname: string, Reachability: string) => ({
    Description: { Hostname },
    ManagerStatus: { Reachability },
  });
  const nodes = [
    manager('a', 'reachable'),
    manager('b', 'unreachable'),
    manager('c', 'unreachable'),
  ];
  t.match(await explain(noQuorum, { '/nodes': nodes }), /unreachable managers \(b, c\)/);
  t.match(await explain({ code: 'SWARM_INTERNAL' }, {}, 'ENOSPC: write'), /is full.*free some/);
  const error = Object.assign(new Error('ENOSPC: write'), { code: 'ENOSPC' });
  t.equal(explainSystemError(error), 'ENOSPC: write: free some space on that disk');
});

t.test("no message keeps a gRPC status or Docker's commands", async (t) => {
  const details: SwarmErrorDetail[] = [
    { code: 'SWARM_INACTIVE' },
    { code: 'SWARM_NOT_MANAGER' },
    { code: 'SWARM_ALREADY_ACTIVE' },
    { code: 'SWARM_TOKEN_REFUSED' },
    { code: 'SWARM_JOIN_TIMEOUT', reason: 'refused' },
    { code: 'SWARM_NO_MANAGER' },
    { code: 'SWARM_LOCKED' },
    { code: 'SWARM_NAME_TAKEN', kind: 'service', name: 'web' },
    { code: 'SWARM_IN_USE', kind: 'secret', id: 'key', by: 'the following service: web' },
    { code: 'SWARM_OUT_OF_SEQUENCE' },
    { code: 'SWARM_NOT_ATTACHABLE', network: 'mesh' },
    { code: 'SWARM_PRECONDITION' },
  ];
  for (const detail of details)
    t.notMatch(await explain(detail), /rpc|docker |^[A-Z]/, detail.code);
});

t.test("the code of a refusal is read back from Docker's words", async (t) => {
  const details: SwarmErrorDetail[] = [
    { code: 'SWARM_NOT_MANAGER' },
    { code: 'SWARM_INACTIVE', reason: 'a file is damaged' },
    { code: 'SWARM_NOT_PART' },
    { code: 'SWARM_ALREADY_ACTIVE' },
    { code: 'SWARM_LOCKED' },
    { code: 'SWARM_NO_QUORUM' },
    { code: 'SWARM_JOIN_TIMEOUT' },
    { code: 'SWARM_JOIN_TIMEOUT', reason: 'refused' },
    { code: 'SWARM_TOKEN_MALFORMED' },
    { code: 'SWARM_TOKEN_REFUSED' },
    { code: 'SWARM_AMBIGUOUS_ADDRESS', candidates: [] },
    { code: 'SWARM_AMBIGUOUS_ADDRESS', candidates: ['10.0.0.1', '10.0.1.1'] },
    { code: 'SWARM_OUT_OF_SEQUENCE' },
    { code: 'SWARM_NAME_TAKEN', kind: 'service', name: 'web' },
    { code: 'SWARM_NODE_NOT_DOWN', nodeId: id('n2') },
    { code: 'SWARM_IN_USE', kind: 'network', id: id('m'), by: `task ${id('t')}` },
    { code: 'SWARM_IN_USE', kind: 'config', id: 'c', by: 'the following services: a, b' },
    { code: 'SWARM_NAME_TAKEN', kind: 'network', name: 'mesh' },
    { code: 'SWARM_NAME_TAKEN', kind: 'secret', name: 'key' },
    { code: 'SWARM_NOT_ATTACHABLE', network: 'mesh' },
    { code: 'SWARM_NOT_FOUND', kind: 'secret', ref: 'key' },
  ];
  for (const detail of details)
    t.equal(readDockerRefusal(swarmRefusal(detail, '').message).code, detail.code);
  t.equal(readDockerRefusal('the image of the task was not found').code, undefined);
});

t.test('any message of an agent gives a text', async () => {
  const words = fc.constantFrom('node', 'task', id('x'), 'not found', 'rpc error: code = A desc =');
  const texts = fc.array(fc.oneof(words, fc.string())).map((parts) => parts.join(' '));
  await fc.assert(
    fc.property(texts, async (text) => {
      return typeof (await explain({ code: 'SWARM_INTERNAL' }, {}, text)) === 'string';
    }),
  );
});

t.test('advice without an answer fits the state of the agent', async (t) => {
  const advise = (code: string, pid: number | undefined, isService: boolean, socket = '/s') =>
    explainUnreachable('/s', Object.assign(new Error(code), { code }), async () => ({
      socket,
      pid,
      isService,
    }));
  t.match(await advise('ENOENT', 7, true), /^the agent \(pid 7\) is starting/);
  t.match(
    await advise('ENOENT', 7, true, '/other'),
    /listens on \/other, so give that as --socket/,
  );
  t.match(await advise('ECONNREFUSED', undefined, true), /see 'systemctl status shoal'/);
  t.match(await advise('ENOENT', undefined, false), /start 'shoal agent'/);
  t.match(await advise('ECONNRESET', 7, true), /it may be restarting/);
  t.match(await advise('ETIMEDOUT', 7, true), /stopped or overloaded.*systemctl status shoal/);
  process.env[LAB_SHELL_VARIABLE] = JSON.stringify({ socket: '/s', saved: {} });
  t.match(await advise('ETIMEDOUT', 7, true), /stopped or overloaded.*'shoal lab start NODE'$/);
  delete process.env[LAB_SHELL_VARIABLE];
  t.match(await advise('EACCES', 7, true), /^permission denied for \/s: run as root/);
  const socket = join(scratch(t), 'socket');
  writeFileSync(socket, '');
  if (process.getuid?.() === 0) chownSync(socket, 0, 1);
  const denied = Object.assign(new Error('denied'), { code: 'EACCES' });
  t.match(await explainUnreachable(socket, denied), /use sudo, or join the group \w/);
  t.match(
    await explainUnreachable(socket, denied, undefined, OVER_SSH),
    /use a login whose sudo needs neither a password nor a terminal, or join the group \w/,
  );
});
