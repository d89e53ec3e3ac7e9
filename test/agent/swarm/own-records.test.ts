import { readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { OwnRecords, type OwnRecordsOptions } from '../../../src/agent/swarm/own-records.ts';
import { silentLogger } from '../../../src/base/logger.ts';
import { decodeEndpointRecord, type EndpointRecord } from '../../../src/dataplane/overlay/index.ts';

const endpoint = (netns: string, more: Partial<EndpointRecord> = {}) => ({
  netns,
  netnsId: netns,
  record: {
    version: 1,
    networkId: 'net',
    vni: 4097,
    mac: '02:42:0a:00:01:05',
    addresses: ['10.0.1.5/24'],
    name: 'web.1',
    aliases: [],
    vtepAddress: '192.0.2.1',
    vtepPort: 4789,
    createdAtMs: 1,
    service: { id: 's', name: 'web', taskId: 't', slot: 1 },
    state: 'ready',
    ...more,
  } as const,
});

/** A run of an agent, with the states of its published records. */
function start(dataDir: string, more: Partial<OwnRecordsOptions> = {}) {
  const states: Record<string, string | undefined> = {};
  const own = new OwnRecords({
    dataDir,
    log: silentLogger,
    identityOf: (netns) => netns,
    isIngress: (networkId) => networkId === 'ingress',
    topicOf: (networkId) => networkId,
    confirmedAssignments: () => undefined,
    records: {
      publish(_topic, key, value) {
        states[key] = value ? decodeEndpointRecord(value)?.state : 'withdrawn';
      },
    },
    ...more,
  });
  own.restore(new Set(['net']), '192.0.2.1');
  return { own, states };
}

t.test('the next agent starts with the records of the endpoints that still exist', async (t) => {
  const dir = t.testdir();
  const { own } = start(dir);
  for (const id of ['kept', 'gone', 'detached']) own.publish(id, endpoint(id));
  own.publish('served', endpoint('served', { outlivesAgent: true }));
  own.publish('foreign', endpoint('foreign', { networkId: 'removed' }));
  own.withdraw('net', 'detached');
  writeFileSync(join(dir, 'endpoints/damaged'), '{"schema":1,');
  const { states } = start(dir, { identityOf: (netns) => (netns === 'gone' ? 'other' : netns) });
  t.strictSame(states, { kept: 'draining', served: 'ready' });
  t.strictSame(readdirSync(join(dir, 'endpoints')), ['kept', 'served']);
});

t.test('a record follows its service to another topic, and is withdrawn from there', async (t) => {
  const writes: string[] = [];
  const publish = (topic: string, _: string, value?: Uint8Array) =>
    void writes.push(`${value ? '+' : '-'}${topic}`);
  let topic = 'net';
  const { own } = start(t.testdir(), { records: { publish }, topicOf: () => topic });
  own.publish('web', endpoint('web'));
  own.updateTopics();
  topic = 'net/site';
  own.updateTopics();
  own.withdraw('net', 'web');
  t.strictSame(writes, ['+net', '+net/site', '-net', '-net/site']);
});

t.test(
  'only the first and the last record of a task on the ingress network may wait',
  async (t) => {
    const waiting: string[] = [];
    const publish = (topic: string, _: string, value?: Uint8Array, mayWait?: boolean) => {
      if (mayWait) waiting.push(`${topic} ${value && decodeEndpointRecord(value)?.state}`);
    };
    const { own } = start(t.testdir(), { records: { publish } });
    for (const networkId of ['net', 'ingress']) {
      for (const state of ['starting', 'ready', 'starting', 'draining'] as const)
        own.publish('drained', endpoint('drained', { networkId, state }));
      own.publish('ready', endpoint('ready', { networkId }));
      for (const id of ['drained', 'ready']) own.withdraw(networkId, id);
    }
    t.strictSame(waiting, ['ingress starting', 'ingress undefined']);
  },
);

t.test('a host-port link is saved for the next agent, but never gossiped', async (t) => {
  const dir = t.testdir();
  const first = start(dir);
  first.own.publish('tports', endpoint('task', { addresses: ['169.254.88.1/32'] }));
  const tasks = [{ id: 't', desiredState: 'running', networks: [] }];
  const next = start(dir, { confirmedAssignments: () => ({ attachments: [], tasks }) as never });
  next.own.sweep();
  t.strictSame([...next.own.inherited.keys()], ['tports']);
  next.own.withdrawTask('t');
  t.strictSame(readdirSync(join(dir, 'endpoints')), []);
  t.strictSame([first.states, next.states], [{}, {}]);
});

t.test("a standalone container's link needs no assignment", async (t) => {
  const dir = t.testdir();
  const link = endpoint('task', { addresses: ['169.254.88.1/32'] });
  const { service: _, ...record } = link.record;
  const { own } = start(dir);
  own.publish('tports', link);
  own.publish('cports', { ...link, record });
  const next = start(dir, { confirmedAssignments: () => ({ attachments: [], tasks: [] }) }).own;
  next.sweep();
  t.strictSame([...next.inherited.keys()], ['cports']);
});

t.test('an inherited record stays until its endpoint is gone or no longer assigned', async (t) => {
  const dir = t.testdir();
  const first = start(dir).own;
  for (const id of ['adopted', 'waiting', 'replaced', 'exited']) first.publish(id, endpoint(id));
  const task = (attachmentId: string, desiredState = 'running') => ({
    id: attachmentId,
    desiredState,
    networks: [{ attachmentId }],
  });
  const tasks = [task('waiting'), task('exited'), task('replaced', 'shutdown')];
  let isLater = false;
  const { own, states } = start(dir, {
    identityOf: (netns) => (isLater && netns === 'exited' ? undefined : netns),
    confirmedAssignments: () => (isLater ? ({ attachments: [], tasks } as never) : undefined),
  });
  own.sweep();
  t.strictSame(Object.values(states), Array(4).fill('draining'), 'without a manager');
  own.publish('adopted', endpoint('adopted'));
  isLater = true;
  own.sweep();
  t.strictSame(states, {
    adopted: 'ready',
    waiting: 'draining',
    replaced: 'withdrawn',
    exited: 'withdrawn',
  });
});

t.test('a stop keeps the records, leaving the swarm deletes them', async (t) => {
  const dir = t.testdir();
  const { own, states } = start(dir);
  own.publish('a', endpoint('a'));
  own.close(false);
  own.withdraw('net', 'a');
  t.strictSame(states, { a: 'ready' });
  const next = start(dir);
  t.strictSame(next.states, { a: 'draining' });
  next.own.close(true);
  t.strictSame(start(dir).states, {});
});

t.test('records are published although they cannot be saved', async (t) => {
  const { own, states } = start(t.testdir({ endpoints: 'not a folder' }));
  own.publish('a', endpoint('a'));
  t.strictSame(states, { a: 'ready' });
});

t.test('a record has its grant, whenever the managers release the attachment', async (t) => {
  const grant = { era: 0, serial: 7, signatures: ['c2lnbmVk'] };
  const row = (id: string) => ({ id, key: '', createdAtMs: 1, grant }) as never;
  for (const order of [
    ['publish', 'release', 'publish'],
    ['release', 'publish', 'release', 'publish'],
    ['release', 'release', 'publish', 'churn', 'publish'],
    ['publish', 'release', 'withdraw', 'release', 'publish'],
  ] as const) {
    const grants: unknown[] = [];
    const publish = (_topic: string, _key: string, value?: Uint8Array) => {
      if (value) grants.push(decodeEndpointRecord(value)?.grant);
    };
    const { own } = start(t.testdir(), { records: { publish } });
    const steps = {
      publish: () => own.publish('late', endpoint('late')),
      withdraw: () => own.withdraw('net', 'late'),
      release: () => own.setGrants([]),
      churn() {
        own.setGrants(Array.from({ length: 2000 }, (_, i) => row(`other${i}`)));
        own.setGrants([]);
      },
    };
    own.setGrants([row('late')]);
    for (const step of order) steps[step]();
    t.same(grants, [grant, grant], order.join(', '));
  }
});
