import t, { type Test } from 'tap';
import { openLog } from '../../../src/agent/host/log.ts';
import {
  type AcknowledgedFact,
  type AcknowledgementDependencies,
  type Drain,
  decodeFact,
  encodeFact,
  NodeAcknowledgements,
} from '../../../src/agent/peers/acknowledgements.ts';
import type { AcknowledgementRequest } from '../../../src/gossip/core/acknowledgements.ts';
import type { RoundChannel } from '../../../src/gossip/index.ts';
import { fc } from '../../support/properties.ts';
import { until } from '../../support/until.ts';
import { useVirtualClock, type VirtualClock } from '../../support/virtual-clock.ts';

const log = openLog({ logLevel: 'silent' } as never);
const never = new AbortController().signal;

/** Node `a`, whose records and flows the test sets. It puts the test on virtual time. */
class Node {
  readonly versions = new Map<string, { epoch: number; seq: number }>();
  readonly topics = new Set(['net']);
  readonly synced: string[] = [];
  /** Lists the requests to other nodes that take rounds. Those confirm everything. */
  readonly asked: string[] = [];
  listener: Parameters<RoundChannel['listen']>[0];
  flows = 0;
  areTablesCurrent = true;
  onApplied: () => void = () => {};
  readonly acknowledgements: NodeAcknowledgements;
  readonly #clock: VirtualClock;

  constructor(t: Test, request: AcknowledgementDependencies['request'] = async () => []) {
    this.#clock = useVirtualClock(t);
    this.acknowledgements = new NodeAcknowledgements({
      self: 'a',
      records: {
        version: (topic, owner) => this.versions.get(`${topic} ${owner}`),
        isSubscribed: (topic) => this.topics.has(topic),
        mayReceive: (_topic, member) => member !== 'elsewhere',
        sync: (owner) => this.synced.push(owner),
        expedite: () => {},
      },
      rounds: {
        knowsSubscriptions: (member) => member === 'a' || member.startsWith('new'),
        ask: (requests) => {
          for (const request of requests) void this.#ask(request);
        },
        listen: (listener) => {
          this.listener = listener;
        },
      },
      areTablesCurrent: () => this.areTablesCurrent,
      tablesApplied: async () => this.onApplied(),
      flowsTo: async (ids) => ids.map(() => this.flows),
      request,
      log,
    });
    t.teardown(() => this.acknowledgements.close());
  }

  async #ask({ request, member, facts }: AcknowledgementRequest): Promise<void> {
    if (member !== 'a') this.asked.push(`${member}: ${facts.join()}`);
    const holding = await (member === 'a' ? this.listener?.confirm('a', facts) : facts);
    this.listener?.onResult({ kind: 'answers', answers: [{ request, facts: holding ?? [] }] });
  }

  /** Resolves to whether the drain has ended before its timeout. */
  async drain(drainMs: number, more: Partial<Drain> = {}): Promise<boolean> {
    const startMs = this.#clock.nowMs;
    const drain = { taskId: 't1', topics: ['net'], confirmMs: 10_000, hasClients: () => false };
    await this.acknowledgements.drained({ ...drain, drainMs, ...more });
    return this.#clock.nowMs - startMs < drainMs;
  }

  set(owner: string, seq: number, epoch = 1): void {
    this.versions.set(`net ${owner}`, { epoch, seq });
  }
}

t.test('decodes encoded facts, and nothing else', async () => {
  const name = fc.stringMatching(/^[a-z0-9]{1,25}$/);
  const has = fc.record({ topic: name, epoch: fc.nat(2 ** 47), seq: fc.nat(2 ** 47) });
  const fact: fc.Arbitrary<AcknowledgedFact> = fc.oneof(
    fc.record({ has }),
    fc.record({ free: name }),
    fc.record({ has, free: name }),
  );
  await fc.assert(
    fc.property(fact, (one) => JSON.stringify(decodeFact(encodeFact(one))) === JSON.stringify(one)),
  );
  await fc.assert(fc.property(fc.string(), (text) => decodeFact(text) !== null));
});

t.test('confirms records once the packet thread has applied them', async (t) => {
  const node = new Node(t);
  const order: string[] = [];
  node.onApplied = () => order.push('applied');
  const confirmed = node.acknowledgements.confirm('b', ['has net 1 5', 'has other 1 5'], never);
  t.strictSame(await confirmed, ['has other 1 5'], 'records of unsubscribed topics do not matter');
  await until(() => node.synced.length > 0);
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
  t.equal(await node.drain(200), false, 'also those of a task without records');
  node.set('a', 3);
  t.equal(await node.drain(200), false);
  t.match(node.acknowledgements.stats(), { expired: 0 });
  const freed = node.drain(10_000);
  node.flows = 0;
  t.equal(await freed, true);
});

t.test('resolves all waits on close', async (t) => {
  const node = new Node(t);
  node.flows = 1;
  const freed = node.drain(10_000);
  node.acknowledgements.close();
  t.equal(await freed, true);
  t.equal(await node.drain(10_000), true);
});

t.test('requests only those records that gossip does not deliver', async (t) => {
  const node = new Node(t);
  const requests = ['b', 'c'].map((peer) =>
    node.acknowledgements.confirm(peer, ['has net 1 5'], AbortSignal.abort()),
  );
  node.set('b', 5);
  await Promise.all(requests);
  await until(() => node.synced.length > 0);
  t.strictSame(node.synced, ['c']);
});

t.test('only drains wait for a node whose agent restarts', async (t) => {
  let isUnreachable = true;
  const node = new Node(t, async (_, facts) => (isUnreachable ? [] : facts));
  node.acknowledgements.setMembers([], ['b']);
  t.equal(await node.drain(200), false);
  const freed = node.drain(10_000);
  isUnreachable = false;
  t.equal(await freed, true);
  isUnreachable = true;
  node.set('a', 3);
  t.equal(await node.acknowledgements.published(['net'], 5000), true);
});

t.test('a drain asks an idle node once, and a node with connections twice', async (t) => {
  const requests: string[] = [];
  const node = new Node(t, async (member, facts) => {
    requests.push(`${member}: ${facts.join()}`);
    return facts.filter((fact) => /^(has \S+ \d+ \d+|free \S+)$/.test(fact));
  });
  node.acknowledgements.setMembers(['new', 'busy']);
  node.set('a', 3);
  t.equal(await node.drain(10_000), true);
  t.strictSame(node.asked, ['new: has net 1 3,has net 1 3 free t1']);
  t.strictSame(requests, ['busy: has net 1 3,has net 1 3 free t1', 'busy: free t1']);
});

t.test('a task is free only after the records that drain it are applied', async (t) => {
  const node = new Node(t);
  const facts = ['has net 1 5 free t1'];
  t.strictSame(await node.acknowledgements.confirm('b', facts, AbortSignal.abort()), []);
  node.set('b', 5);
  t.strictSame(await node.acknowledgements.confirm('b', facts, never), facts);
});

t.test('a drain waits for a silent node only while the task has clients', async (t) => {
  const node = new Node(t);
  node.acknowledgements.setMembers(['new']);
  node.set('a', 3);
  node.listener?.onResult({ kind: 'silent', ids: ['new'] });
  t.equal(await node.drain(10_000), true);
  t.strictSame(node.asked, []);
  let looks = 0;
  const hasClients = () => {
    if (++looks === 4) node.listener?.onResult({ kind: 'silent', ids: [] });
    return true;
  };
  t.equal(await node.drain(10_000, { hasClients }), true);
  t.strictSame(node.asked, ['new: has net 1 3', 'new: free t1']);
  t.match(node.acknowledgements.stats(), { expired: 0 });
});

t.test('tasks that drain together share one request', async (t) => {
  const node = new Node(t);
  node.acknowledgements.setMembers(['new']);
  node.set('a', 3);
  await Promise.all(['t1', 't2'].map((taskId) => node.drain(10_000, { taskId })));
  t.strictSame(node.asked, ['new: has net 1 3,has net 1 3 free t1,has net 1 3 free t2']);
});

t.test('reports a subscriber that has just become silent or exited', async (t) => {
  const { acknowledgements, listener } = new Node(t);
  const hasLost = (withinMs = 1000) => acknowledgements.hasLostPeer(['net'], withinMs);
  acknowledgements.setMembers(['b'], ['elsewhere']);
  t.equal(hasLost(), false, 'a node on other networks');
  listener?.onResult({ kind: 'silent', ids: ['b'] });
  t.strictSame([hasLost(), hasLost(0)], [true, false]);
  acknowledgements.setMembers([]);
  t.equal(hasLost(), false, 'a dead host');
  acknowledgements.setMembers([], ['b']);
  t.equal(hasLost(), true);
});
