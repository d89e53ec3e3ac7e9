import { setTimeout as delay } from 'node:timers/promises';
import fc from 'fast-check';
import t, { type Test } from 'tap';
import { openLog } from '../../../src/agent/host/log.js';
import {
  type AcknowledgementDependencies,
  decodeFact,
  encodeFact,
  type Fact,
  NodeAcknowledgements,
} from '../../../src/agent/peers/acknowledgements.js';

const log = openLog({ logLevel: 'silent' } as never);
const never = new AbortController().signal;

/** Node `a`, whose records and flows the test sets. */
class Node {
  readonly versions = new Map<string, { epoch: number; seq: number }>();
  readonly topics = new Set(['net']);
  readonly synced: string[] = [];
  flows = 0;
  areTablesCurrent = true;
  onApplied: () => void = () => {};
  readonly acknowledgements: NodeAcknowledgements;

  constructor(t: Test, request: AcknowledgementDependencies['request'] = async () => []) {
    this.acknowledgements = new NodeAcknowledgements({
      self: 'a',
      records: {
        version: (topic, owner) => this.versions.get(`${topic} ${owner}`),
        isSubscribed: (topic) => this.topics.has(topic),
        mayReceive: (_topic, member) => member !== 'elsewhere',
        sync: (owner) => this.synced.push(owner),
      },
      areTablesCurrent: () => this.areTablesCurrent,
      tablesApplied: async () => this.onApplied(),
      flowsTo: async (ids) => ids.map(() => this.flows),
      request,
      log,
    });
    t.teardown(() => this.acknowledgements.close());
  }

  set(owner: string, seq: number, epoch = 1): void {
    this.versions.set(`net ${owner}`, { epoch, seq });
  }
}

t.test('decodes encoded facts, and nothing else', async () => {
  const fact: fc.Arbitrary<Fact> = fc.oneof(
    fc.record({
      kind: fc.constant('has' as const),
      topic: fc.stringMatching(/^[a-z0-9]{1,25}$/),
      epoch: fc.nat(2 ** 47),
      seq: fc.nat(2 ** 47),
    }),
    fc.record({
      kind: fc.constant('free' as const),
      taskId: fc.stringMatching(/^[a-z0-9]{1,25}$/),
    }),
  );
  fc.assert(
    fc.property(fact, (one) => {
      const read = decodeFact(encodeFact(one));
      return read !== undefined && encodeFact(read) === encodeFact(one);
    }),
  );
  fc.assert(fc.property(fc.string(), (text) => decodeFact(text) !== null));
});

t.test('confirms records once the packet thread has applied them', async (t) => {
  const node = new Node(t);
  const order: string[] = [];
  node.onApplied = () => order.push('applied');
  const confirmed = node.acknowledgements.confirm('b', ['has net 1 5', 'has other 1 5'], never);
  t.strictSame(await confirmed, ['has other 1 5'], 'records of unsubscribed topics do not matter');
  while (node.synced.length === 0) await delay(10);
  t.strictSame(node.synced, ['b'], 'requests the missing records');

  const waiting = node.acknowledgements.confirm('b', ['has net 1 5'], never);
  void waiting.then(() => order.push('confirmed'));
  node.set('b', 5);
  node.areTablesCurrent = false;
  node.acknowledgements.tablesPublished();
  await new Promise((resolve) => setImmediate(resolve));
  order.length = 0;
  node.areTablesCurrent = true;
  node.acknowledgements.tablesPublished();
  t.strictSame(await waiting, ['has net 1 5']);
  t.strictSame(order, ['applied', 'confirmed']);
  node.set('b', 1, 2);
  t.strictSame(
    await node.acknowledgements.confirm('b', ['has net 1 5'], never),
    ['has net 1 5'],
    'a later epoch includes earlier ones',
  );
});

t.test('waits until all nodes have confirmed', async (t) => {
  const requests: string[] = [];
  const node = new Node(t, async (member, facts) => {
    requests.push(`${member}: ${facts.join()}`);
    return facts;
  });
  node.acknowledgements.setMembers(['b', 'elsewhere']);
  node.set('a', 3);
  t.equal(await node.acknowledgements.published(['net'], 1000), true);
  t.strictSame(requests, ['b: has net 1 3']);
  t.match(node.acknowledgements.stats(), { acknowledged: 1, expired: 0 });
});

t.test('times out if a node does not confirm', async (t) => {
  const node = new Node(t, async () => {
    throw new Error('away');
  });
  node.acknowledgements.setMembers(['b']);
  node.set('a', 3);
  t.equal(await node.acknowledgements.published(['net'], 30), false);
  t.match(node.acknowledgements.stats(), { acknowledged: 0, expired: 1, waits: 0 });

  const acknowledged = node.acknowledgements.published(['net'], 10_000);
  node.acknowledgements.setMembers([]);
  t.equal(await acknowledged, true, 'does not wait for dead nodes');
});

t.test('waits for connections to end, without reporting a timeout', async (t) => {
  const node = new Node(t);
  node.flows = 1;
  t.equal(await node.acknowledgements.freed('t1', 30, ['net']), false);
  t.match(node.acknowledgements.stats(), { expired: 0 });
  const freed = node.acknowledgements.freed('t1', 10_000, ['net']);
  node.flows = 0;
  t.equal(await freed, true);
});

t.test('resolves all waits on close', async (t) => {
  const node = new Node(t);
  node.flows = 1;
  const freed = node.acknowledgements.freed('t1', 10_000, ['net']);
  node.acknowledgements.close();
  t.equal(await freed, true);
  t.equal(await node.acknowledgements.freed('t1', 10_000, ['net']), true);
});

t.test('requests only those records that gossip does not deliver', async (t) => {
  const node = new Node(t);
  const requests = ['b', 'c'].map((peer) =>
    node.acknowledgements.confirm(peer, ['has net 1 5'], AbortSignal.abort()),
  );
  node.set('b', 5);
  await Promise.all(requests);
  while (node.synced.length === 0) await delay(10);
  t.strictSame(node.synced, ['c']);
});

t.test('only drains wait for a node whose agent restarts', async (t) => {
  let isAway = true;
  const { acknowledgements } = new Node(t, async (_, facts) => (isAway ? [] : facts));
  acknowledgements.setMembers([], ['b']);
  await acknowledgements.whileDraining(async () => {
    t.equal(await acknowledgements.freed('t1', 30, ['net']), false);
    const freed = acknowledgements.freed('t1', 10_000, ['net']);
    isAway = false;
    t.equal(await freed, true);
  });
  isAway = true;
  t.equal(await acknowledgements.freed('t1', 5000, ['net']), true);
});
