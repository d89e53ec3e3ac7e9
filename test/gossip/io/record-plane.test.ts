import { setTimeout as delay } from 'node:timers/promises';
import t from 'tap';
import { quantileOf } from '../../../src/base/quantile.ts';
import { libp2pPeerId } from '../../../src/gossip/io/libp2p-node.ts';
import { SwarmError } from '../../../src/model/swarm-error.ts';
import { until } from '../../support/until.ts';
import { openPlane, Planes, seedOf, valueAt } from './planes.ts';

const NET = 'net';
const bytes = (value: string) => Buffer.from(value);

/** Whether all planes have the same `count` records of the topic. */
function agree(planes: Planes, topic: string, count: number): boolean {
  const digests = new Set<string>();
  for (const { records } of planes.byId.values()) {
    if (records.entries(topic).length !== count) return false;
    digests.add(records.digest(topic));
  }
  return digests.size === 1;
}

t.test('a write reaches all subscribers, and a late subscriber receives all records', async (t) => {
  const planes = new Planes();
  t.teardown(() => planes.close());
  await planes.add('a', 'b', 'c');
  planes.setMembers();
  const changes: string[] = [];
  const stop = planes.get('b').records.onChange((topic) => changes.push(topic));
  for (const id of ['a', 'b']) planes.get(id).records.subscribe(NET);
  for (let i = 0; i < 50; i++) planes.get('a').records.publish(NET, `k${i}`, bytes(`v${i}`));
  t.equal(valueAt(planes.get('a'), NET, 'a', 'k0'), 'v0', 'immediately in the own table');
  await t.resolves(until(() => valueAt(planes.get('b'), NET, 'a', 'k49') === 'v49'));
  t.ok(changes.includes(NET));
  stop();

  const lateMs = performance.now();
  planes.get('c').records.subscribe(NET);
  await t.resolves(
    until(() => agree(planes, NET, 50)),
    'by anti-entropy',
  );
  t.comment(`late subscriber had 50 records after ${(performance.now() - lateMs).toFixed(0)} ms`);

  planes.get('a').records.publish(NET, 'k0', undefined);
  await t.resolves(
    until(() => agree(planes, NET, 49)),
    'a deletion',
  );

  planes.get('a').records.unsubscribe(NET);
  t.same(planes.get('a').records.entries(NET), []);
  const gone = () => ['b', 'c'].every((id) => planes.get(id).records.entries(NET).length === 0);
  await t.resolves(until(gone), 'unsubscribing removes the records on all nodes');
});

t.test('a round brings a write to all planes, and their answers back', async (t) => {
  const planes = new Planes();
  t.teardown(() => planes.close());
  const ids = [...'abcd'];
  await planes.add(...ids);
  planes.setMembers();
  const answers = new Map<number, readonly string[]>();
  for (const [id, plane] of planes.byId) {
    plane.records.subscribe(NET);
    plane.rounds.listen({
      confirm: async (origin, facts) =>
        facts.filter((fact) => fact === id || fact === valueAt(plane, NET, origin, 'k')),
      onResult: (result) => {
        if (result.kind === 'answers')
          for (const { request, facts } of result.answers) answers.set(request, facts);
      },
    });
  }
  const { records, rounds } = planes.get('a');
  await t.resolves(until(() => ids.every((id) => rounds.knowsSubscriptions(id))));
  let lastRequest = 0;
  /** Asks again, as the agent does, while members have not admitted or reached each other. */
  const ask = async (value: string, expected: readonly string[]) => {
    for (let attempt = 0; attempt < 20; attempt++) {
      records.publish(NET, 'k', bytes(`${value}${attempt}`));
      const facts = [`${value}${attempt}`, 'c'];
      const requests = ids.map((member) => ({ request: ++lastRequest, member, facts }));
      rounds.ask(requests);
      await until(() => requests.every(({ request }) => answers.has(request)));
      const counts = requests.map(({ request }) => `${answers.get(request)?.length}`);
      if (counts.join() === expected.join()) return true;
      await delay(500);
    }
    return false;
  };
  t.ok(await ask('first', [...'1121']), 'each has the write when it is asked');
  await planes.get('b').close();
  planes.byId.delete('b');
  t.ok(await ask('second', [...'1021']), 'only the closed one fails');
});

t.test('latency of a write to eight planes', async (t) => {
  const planes = new Planes();
  t.teardown(() => planes.close());
  const ids = ['a', 'b', 'c', 'd', 'e', 'f', 'g', 'h'];
  await planes.add(...ids);
  planes.setMembers();
  for (const id of ids) planes.get(id).records.publish(NET, 'hello', bytes(id));
  await t.resolves(
    until(() => agree(planes, NET, 8)),
    'settled',
  );
  const tookMs: number[] = [];
  for (let i = 0; i < 40; i++) {
    const owner = ids[i % ids.length] ?? 'a';
    planes.get(owner).records.publish(NET, 'key', bytes(`${i}`));
    const startMs = performance.now();
    await until(() => ids.every((id) => valueAt(planes.get(id), NET, owner, 'key') === `${i}`));
    tookMs.push(performance.now() - startMs);
  }
  tookMs.sort((a, b) => a - b);
  const at = (share: number) => quantileOf(tookMs, share).toFixed(1);
  t.comment(`to all of 8, with 10 ms of coalescing: p50 ${at(0.5)} ms, p99 ${at(0.99)} ms`);
  t.ok(agree(planes, NET, 16));
});

t.test('replicates many large records', async (t) => {
  const planes = new Planes();
  t.teardown(() => planes.close());
  await planes.add('a', 'b', 'c');
  planes.setMembers();
  for (const id of ['a', 'b']) planes.get(id).records.subscribe(NET);
  for (let i = 0; i < 1_000; i++) {
    planes.get('a').records.publish(NET, `k${i}`, Buffer.alloc(4096, i));
  }
  const both = () => planes.get('a').records.digest(NET) === planes.get('b').records.digest(NET);
  await t.resolves(until(both, 20_000));
  planes.get('c').records.subscribe(NET);
  const startMs = performance.now();
  await until(() => agree(planes, NET, 1_000), 20_000);
  t.comment(`4 MB to a late subscriber: ${(performance.now() - startMs).toFixed(0)} ms`);
  t.throws(() => planes.get('a').records.publish(NET, 'k', Buffer.alloc(4097)), SwarmError);
  t.throws(() => planes.get('a').records.publish(NET, '', bytes('v')), SwarmError);
  const fill = () => {
    for (let i = 0; i < 3_000; i++) planes.get('a').records.publish(NET, `more${i}`, bytes('v'));
  };
  t.throws(fill, { code: 'SWARM_EXHAUSTED' });
});

t.test('rejects unknown peers and removed members', async (t) => {
  const planes = new Planes();
  t.teardown(() => planes.close());
  await planes.add('a', 'b');
  planes.setMembers();
  for (const id of ['a', 'b']) planes.get(id).records.publish(NET, 'k', bytes(id));
  await t.resolves(until(() => agree(planes, NET, 2)));

  const stranger = await openPlane('stranger');
  t.teardown(() => stranger.close());
  const a = planes.get('a');
  stranger.setAdmitted(new Map([['a', a.peerId]]));
  stranger.setMembers([{ id: 'a', address: '127.0.0.1', port: a.port, state: 'alive' }]);
  stranger.records.publish(NET, 'k', bytes('x'));
  await t.resolves(until(() => (a.stats().counters['stranger_refused'] ?? 0) > 0));
  t.equal(a.stats().connections, 1, 'only b is connected');
  t.equal(stranger.records.entries(NET).length, 1, 'it receives no records');
  t.notOk(a.records.entries(NET).some(({ owner }) => owner === 'stranger'));

  a.setAdmitted(new Map([['a', a.peerId]]));
  await t.resolves(
    until(() => a.stats().connections === 0),
    'b was removed',
  );
  t.equal(a.records.entries(NET).length, 1, 'its records are removed');
});

t.test('a restart invalidates the earlier records of an owner', async (t) => {
  const planes = new Planes();
  t.teardown(() => planes.close());
  await planes.add('a', 'b', 'c');
  planes.setMembers();
  for (const id of ['a', 'b', 'c']) planes.get(id).records.publish(NET, 'k', bytes(id));
  planes.get('a').records.publish('other', 'k', bytes('a'));
  planes.get('b').records.subscribe('other');
  planes.get('a').records.publish(NET, 'old', bytes('old'));
  await t.resolves(until(() => agree(planes, NET, 4)));
  await t.resolves(until(() => planes.get('b').records.entries('other').length === 1));

  await planes.get('a').close();
  await planes.add('a');
  planes.setMembers();
  planes.get('a').records.publish(NET, 'new', bytes('new'));
  await t.resolves(until(() => agree(planes, NET, 3)));
  t.equal(valueAt(planes.get('c'), NET, 'a', 'new'), 'new');
  const voided = () => planes.get('b').records.entries('other').length === 0;
  await t.resolves(until(voided), 'also in topics without a new subscription');
});

t.test('suspends records during a partition and merges after it', async (t) => {
  const planes = new Planes();
  t.teardown(() => planes.close());
  const ids = ['a', 'b', 'c', 'd', 'e', 'f'];
  await planes.add(...ids);
  planes.setMembers();
  for (const id of ids) planes.get(id).records.publish(NET, 'k', bytes(id));
  await t.resolves(until(() => agree(planes, NET, 6)));

  planes.setMembers((id) => (id < 'd' ? 0 : 1));
  const apart = () => ids.every((id) => planes.get(id).stats().connections === 2);
  await t.resolves(until(apart), 'connections to dead members are closed');
  for (const id of ids) planes.get(id).records.publish(NET, 'k', bytes(`${id}2`));
  planes.get('a').records.publish(NET, 'more', bytes('more'));
  await t.resolves(until(() => valueAt(planes.get('b'), NET, 'a', 'more') === 'more'));
  const suspended = planes
    .get('a')
    .records.entries(NET)
    .filter((r) => r.suspended);
  t.same(suspended.map(({ owner }) => owner).sort(), ['d', 'e', 'f']);
  t.equal(valueAt(planes.get('a'), NET, 'd', 'k'), 'd', 'keeps the last known value');

  planes.setMembers();
  await t.resolves(
    until(() => agree(planes, NET, 7)),
    'healed',
  );
  // The limit of 3 s is checked in test/sim, independent of the load of this machine.
  t.notOk(
    planes
      .get('a')
      .records.entries(NET)
      .some((r) => r.suspended),
  );
});

t.test('a connection to the old address of a member is closed', async (t) => {
  for (const state of ['alive', 'suspect', 'restarting'] as const) {
    const planes = new Planes();
    t.teardown(() => planes.close());
    const closed: string[] = [];
    const onConnection = (member: string, isOpen: boolean) => isOpen || closed.push(member);
    planes.byId.set('a', await openPlane('a', 0, { onConnection }));
    await planes.add('b');
    planes.setMembers();
    const [a, { port }] = [planes.get('a'), planes.get('b')];
    await t.resolves(until(() => a.stats().connections === 1));
    a.setMembers([{ id: 'b', address: '127.0.0.1', port, state }]);
    t.strictSame(closed, []);
    a.setMembers([{ id: 'b', address: '127.0.0.2', port, state: 'alive' }]);
    await t.resolves(
      until(() => closed.length > 0),
      `after the state ${state}`,
    );
  }
});

t.test('a port in use is an error', async (t) => {
  const plane = await openPlane('a');
  t.teardown(() => plane.close());
  await t.rejects(openPlane('b', plane.port), { code: 'SWARM_PORT_TAKEN' });
  t.equal(await libp2pPeerId(seedOf('a')), plane.peerId);
});
