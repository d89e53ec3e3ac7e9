import t from 'tap';
import { Lag } from '../../../src/gossip/core/lag.ts';
import { meteredMembers } from '../../../src/gossip/core/metered.ts';
import type { RecordInput, RecordMember } from '../../../src/gossip/core/record-core.ts';
import { neighboursOn, RINGS } from '../../../src/gossip/core/rings.ts';
import type { Delta } from '../../../src/gossip/wire/record-delta.ts';
import type { ExchangeMessage } from '../../../src/gossip/wire/record-exchange.ts';
import { namesOf, timesOf } from './bench.ts';
import { deltaOf, directoryOf, NET, RecordBench } from './record-bench.ts';
import { member, requestOf } from './rounds-bench.ts';

const OPENS = /open/;
const DIGEST_NOTICES = /^\S+ \w+: digests/;
const EQUAL = { kind: 'vectors', topics: [], partial: false } as const;

const gossip = (delta: Delta): RecordInput => ({ kind: 'gossip', delta });
const sync = (member: string): RecordInput => ({ kind: 'sync', member });
const connected = (member: string, outbound = true): RecordInput => ({
  kind: 'connected',
  member,
  outbound,
});
const disconnected = (member: string): RecordInput => ({ kind: 'disconnected', member });
const listing = (...members: RecordMember[]): RecordInput => ({ kind: 'members', members });
const gapsOf = (times: readonly number[]) => times.slice(1).map((atMs, i) => atMs - times[i]!);

/** An exchange that `from` opens, in which it sends `delta`. */
function inbound(from: string, exchange: number, delta: Delta): RecordInput[] {
  const { events, ...head } = delta;
  const messages: ExchangeMessage[] = [
    { kind: 'digests', topics: [{ topic: NET, digest: new Uint8Array(32) }] },
    EQUAL,
    { kind: 'page', parts: [{ head, events, final: true }], last: true },
  ];
  return [
    { kind: 'exchange_opened', exchange, member: from },
    ...messages.map((message) => ({ kind: 'exchange_message', exchange, message }) as const),
  ];
}

function unanswering(...peers: string[]): RecordBench {
  const bench = RecordBench.settled(peers);
  bench.isAnswering = false;
  return bench;
}

t.test('the side that dialed starts an exchange, and the other only if it does not', async (t) => {
  const opened = { kind: 'exchange_opened', exchange: -1, member: 'b' } as const;
  for (const [inputs, want] of [
    [[connected('b')], ['+0 open b']],
    [[connected('b', false)], ['+300 open b']],
    [[connected('b', false), sync('b')], ['+60 open b']],
    [[sync('b'), connected('b', false)], ['+60 open b']],
    [[connected('b', false), opened], []],
    [[sync('b'), disconnected('b'), connected('b', false)], ['+300 open b']],
  ] as const)
    t.strictSame(RecordBench.settled(['b']).after(inputs, 1000, OPENS), want);
});

t.test('an exchange is opened with a new id, and its end is reported and counted', async (t) => {
  const bench = new RecordBench();
  bench.give({ kind: 'timeout' });
  t.strictSame(bench.give(connected('b'), connected('c')), [
    '0 exchange 1: digests',
    '0 open b',
    '0 end b complete',
    '0 exchange 2: digests',
    '0 open c',
    '0 end c complete',
  ]);
  t.strictSame([bench.counted('exchanges_started'), bench.counted('exchange_complete')], [2, 2]);
  t.strictSame(bench.core.connected(), ['b', 'c']);
});

t.test('four exchanges run concurrently, and only one with each member', async (t) => {
  const bench = unanswering(...namesOf(5));
  t.equal(bench.after(namesOf(5).map(sync), 1000, OPENS).length, 4);
  t.strictSame(bench.after([bench.reply('m0', EQUAL)], 0, OPENS), ['+0 open m4']);
  bench.give(bench.reply('m1', EQUAL));
  t.strictSame(
    bench.after([sync('m2'), ...inbound('m2', -1, deltaOf('a', 0, 1)), sync('m2')], 1000, OPENS),
    [],
  );
  t.strictSame(bench.after([bench.reply('m2', EQUAL)], 0, OPENS), ['+0 open m2']);
  t.strictSame(bench.after([sync('m2'), bench.reply('m2', EQUAL)], 1000, OPENS), ['+100 open m2']);
});

t.test('the initiator repeats an exchange that was partial or aborted', async (t) => {
  for (const [reply, want] of [
    [EQUAL, []],
    [{ ...EQUAL, partial: true }, ['+100 open b']],
    ['closed', ['+1000 open b']],
  ] as const) {
    const bench = unanswering('b');
    bench.give(connected('b'));
    t.strictSame(bench.after([bench.reply('b', reply)], 2000, OPENS), want);
  }
  const opened = { kind: 'exchange_opened', exchange: -1, member: 'b' } as const;
  const aborted = [opened, { kind: 'exchange_closed', exchange: -1 } as const];
  t.strictSame(unanswering('b').after(aborted, 2000, /open|end/), ['+0 end b closed']);
  const bench = unanswering('b');
  bench.give(connected('b'));
  t.strictSame(
    bench.after([disconnected('b'), bench.reply('b', 'closed')], 2000, OPENS),
    [],
    'no link',
  );
});

t.test('a connection is closed after two timeouts without any message in between', async (t) => {
  const cases: [string, (bench: RecordBench) => RecordInput[], string[]][] = [
    ['nothing', () => [], ['+5000 disconnect b']],
    ['a round', (bench) => [bench.report('b')], []],
    ['an exchange', () => inbound('b', -1, deltaOf('a', 0, 1)), []],
    ['a new connection', () => [disconnected('b')], []],
  ];
  for (const [name, between, want] of cases) {
    const bench = unanswering('b');
    t.strictSame(bench.after([connected('b')], 5000, /end|disconnect/), ['+5000 end b timeout']);
    t.strictSame(bench.after([...between(bench), connected('b')], 5000, /disconnect/), want, name);
    t.equal(bench.counted('connections_stalled'), want.length);
  }
});

t.test('digests that differ start an exchange', async (t) => {
  const bench = RecordBench.settled(['b']);
  const notice = (digest: Uint8Array): RecordInput => {
    const message = { kind: 'digests', topics: [{ topic: NET, digest }] } as const;
    return { kind: 'round_message', member: 'b', message };
  };
  t.strictSame(bench.after([notice(bench.core.table.vectorDigest(NET))], 100, OPENS), []);
  t.strictSame(bench.after([notice(new Uint8Array(32))], 100, OPENS), ['+0 open b']);
});

t.test(
  'missed writes are fetched from their owner, or else from a fellow subscriber',
  async (t) => {
    for (const [input, counter] of [
      [sync('b'), 'behind'],
      [gossip(deltaOf('b', 1, 2)), 'gaps'],
    ] as const) {
      const bench = RecordBench.settled(['b', ...namesOf(5)]);
      t.strictSame(bench.after([input], 400, OPENS), ['+60 open b'], counter);
      t.equal(bench.counted(counter), 1);
      const far = RecordBench.settled(['b', 'c', 'd']);
      far.give(disconnected('b'), gossip(directoryOf('d', ['other'], { version: 2 })));
      t.strictSame(far.after([input], 400, OPENS), ['+60 open c']);
      const alone = RecordBench.settled(['b']);
      t.strictSame(alone.after([disconnected('b'), input], 400, OPENS), []);
    }
    const bench = RecordBench.settled(['b', 'c']);
    bench.give(disconnected('b'), gossip(directoryOf('b', ['other'], { version: 2 })));
    t.strictSame(bench.after([sync('b')], 400, OPENS), [], 'no topic in common');
  },
);

t.test('a gap is retried twice per second, until it closes or its deltas expire', async (t) => {
  const bench = RecordBench.settled(['b']);
  t.strictSame(bench.after([gossip(deltaOf('b', 1, 2))], 300, OPENS), ['+60 open b']);
  t.strictSame(timesOf(bench.after([gossip(deltaOf('b', 2, 3))], 1000, OPENS)), [60, 200, 700]);
  t.strictSame(bench.after([gossip(deltaOf('b', 0, 1))], 5000, OPENS), []);
  bench.after([gossip(deltaOf('b', 8, 9))], 45_000, OPENS);
  t.strictSame(bench.after([], 5000, OPENS), []);
});

t.test('a version of our own records from an exchange is superseded too', async (t) => {
  const inputs = inbound('b', -1, deltaOf('a', 0, 1, { epoch: 9000 }));
  t.strictSame(RecordBench.settled(['b']).after(inputs, 10, /gossip/), [
    '+10 gossip directory 0-1',
  ]);
});

t.test(
  'digests are also compared with a peer that the failure detector does not list',
  async (t) => {
    const bench = RecordBench.settled(['b']);
    t.equal(bench.after([listing(), connected('b')], 1000, DIGEST_NOTICES).length, 1);
  },
);

t.test('a new subscription syncs with two subscribers, and a lost write with three', async (t) => {
  const bench = RecordBench.settled(namesOf(5));
  bench.give(...namesOf(5).map((id) => gossip(directoryOf(id, [NET, 'other'], { version: 2 }))));
  t.strictSame(timesOf(bench.after([{ kind: 'subscribe', topic: 'other' }], 500, OPENS)), [0, 0]);
  t.strictSame(
    timesOf(bench.after([{ kind: 'undelivered', topic: NET }], 500, OPENS)),
    [60, 60, 60],
  );
  t.equal(bench.counted('gossip_unheard'), 1);
});

t.test(
  'admitting a node compares digests with two peers, and removing one disconnects it',
  async (t) => {
    const bench = RecordBench.settled(['b', 'c', 'd']);
    const admit = (...ids: string[]) =>
      bench
        .give({ kind: 'admitted', ids: new Set(ids) })
        .filter((line) => /digests|disconnect/.test(line));
    t.strictSame(admit('b', 'c', 'd'), []);
    t.strictSame(admit('a', 'b', 'c', 'd'), [], 'this node itself');
    const sent = bench.counted('digests_sent');
    t.equal(admit('a', 'b', 'c', 'd', 'e').length, 2);
    t.equal(bench.counted('digests_sent') - sent, 2);
    t.strictSame(admit('a', 'c', 'd', 'e'), ['10000 disconnect b']);
  },
);

t.test('new records are passed on soon, to all but their only source', async (t) => {
  const told = (...inputs: RecordInput[]) => {
    const bench = RecordBench.settled(['b', 'c', 'd']);
    const lines = bench.after(inputs, 150, DIGEST_NOTICES);
    t.ok(
      timesOf(lines).every((atMs) => atMs > 0),
      'after a random delay',
    );
    return lines.map((line) => line.split(/[ :]/)[1]);
  };
  const first = inbound('b', -1, deltaOf('b', 0, 1));
  t.strictSame(told(...first), ['c', 'd']);
  t.strictSame(told(...first, ...inbound('c', -2, deltaOf('c', 0, 1))), ['b', 'c', 'd']);
});

t.test('a large swarm passes new records on less often', async (t) => {
  const bench = RecordBench.settled(['b', 'c']);
  bench.setMembers('b', 'c', ...namesOf(44));
  const [firstMs = 0] = timesOf(
    bench.after(inbound('b', -1, deltaOf('b', 0, 1)), 150, DIGEST_NOTICES),
  );
  const [secondMs = 0] = timesOf(
    bench.after(inbound('b', -2, deltaOf('b', 1, 2)), 1000, DIGEST_NOTICES),
  );
  t.equal(150 + secondMs - firstMs, (40 * 20) / 2);
});

t.test('digests are compared each second after a connection, and then each ten', async (t) => {
  const [often, usual]: [number[], number[]] = [[], []];
  for (let seed = 1; seed <= 8; seed++) {
    const bench = RecordBench.settled(['b'], seed);
    const times = timesOf(bench.after([connected('b')], 45_000, DIGEST_NOTICES));
    t.ok(times[0]! > 0 && times[0]! <= 1000);
    const slowFrom = times.findIndex((atMs) => atMs >= 5000);
    often.push(...gapsOf(times).slice(0, slowFrom));
    usual.push(...gapsOf(times).slice(slowFrom, slowFrom + 2));
  }
  for (const [gaps, meanMs] of [
    [often, 1000],
    [usual, 10_000],
  ] as const) {
    const [least, most] = [Math.min(...gaps) / meanMs, Math.max(...gaps) / meanMs];
    t.ok(least >= 0.699 && least < 0.9 && most > 1.1 && most <= 1.301, `${least} to ${most}`);
  }
});

/** Runs periodic comparisons. @returns A letter for each: `x` if it was run, and `.` if it was skipped. */
function comparisons(bench: RecordBench, count: number): string {
  return Array.from({ length: count }, () =>
    bench.until(bench.core.nextDeadlineMs()!, DIGEST_NOTICES).length > 0 ? 'x' : '.',
  ).join('');
}

t.test(
  'two in three comparisons are skipped until there is news that peers may lack',
  async (t) => {
    const message = requestOf('a', { origin: 'b', deltas: [deltaOf('b', 0, 1)] });
    const [reset, quiet] = ['xxx..x', 'x..x..'];
    const cases: [string, RecordInput, string][] = [
      ['gossip', gossip(deltaOf('b', 0, 1)), reset],
      ['a write', { kind: 'publish', topic: NET, key: 'k', value: undefined }, reset],
      ['an echo', gossip(deltaOf('a', 0, 1)), quiet],
      ['a round, which its origin tracks', { kind: 'round_message', member: 'b', message }, quiet],
    ];
    for (const [name, input, want] of cases) {
      const bench = RecordBench.settled(['b']);
      t.equal(comparisons(bench, 7), 'xx..x..');
      bench.after([input], 100, OPENS);
      t.equal(comparisons(bench, 6), want, name);
    }
  },
);

t.test('comparisons prefer a fellow subscriber, and fall back to any connection', async (t) => {
  const bench = new RecordBench();
  bench.give(...namesOf(9).map((topic) => ({ kind: 'subscribe', topic }) as const));
  bench.setMembers('b', 'unknown');
  bench.connect('b', namesOf(9));
  bench.give(connected('unknown'));
  t.strictSame(bench.after([], 100_000, OPENS), ['+300 open b']);
  t.ok(
    bench.after([disconnected('b')], 40_000, OPENS).length > 0,
    'an exchange, as its subscriptions are unknown',
  );

  const mixed = new RecordBench();
  mixed.give(...namesOf(9).map((topic) => ({ kind: 'subscribe', topic }) as const));
  mixed.setMembers(...namesOf(6));
  for (const id of namesOf(6)) mixed.connect(id, id === 'm0' ? namesOf(9) : ['other']);
  const lines = mixed.until(300_000, DIGEST_NOTICES);
  t.ok(lines.filter((line) => line.includes('m0')).length > lines.length / 2, 'by a random topic');
});

t.test('only the member behind a metered link compares across it, hourly', async (t) => {
  const metered = (id: string) => member(id, { isMetered: true });
  const far = RecordBench.settled(['b']);
  far.give(listing(member('a'), metered('b')));
  t.strictSame(far.after([connected('b')], 100_000, /open|b: digests/), ['+0 open b']);

  const behind = RecordBench.settled(['b', 'c']);
  behind.give(listing(metered('a'), metered('b'), member('c')));
  const lines = behind.after([], 3_700_000, /open|[bc]: digests/);
  const [intervalMs = 0, ...more] = gapsOf(timesOf(lines.filter((line) => line.includes('b'))));
  t.ok(intervalMs >= 3_600_000 && more.length === 0, `${intervalMs} ms`);
  t.match(lines[0], /open b$/, 'by an exchange, whose timeout tests the connection');
  t.match(lines[1], /c: digests$/);
  behind.give(disconnected('c'));
  t.ok(behind.after([connected('b')], 4000, OPENS).length >= 4, 'and often on a new connection');
});

// ---- connections

t.test('a member is disconnected when it dies or leaves, but may connect afterwards', async (t) => {
  for (const state of ['dead', 'left', 'suspect', 'restarting'] as const) {
    const bench = RecordBench.settled(['b']);
    const list = () => bench.after([listing(member('b', { state }))], 0, /disconnect|open/);
    const want = state === 'dead' || state === 'left' ? ['+0 disconnect b'] : [];
    t.strictSame([list(), list()], [want, []], state);
  }
});

t.test('a member that recovers is dialed or tested immediately', async (t) => {
  const [suspect, alive] = [listing(member('b', { state: 'suspect' })), listing(member('b'))];
  const after = (...inputs: RecordInput[]) =>
    unanswering('b').after(inputs, 5000, /dial|open|disconnect/);
  t.strictSame(after(suspect, alive), ['+0 open b', '+5000 disconnect b']);
  t.strictSame(after(suspect, disconnected('b'), alive, connected('b')), [
    '+0 dial b',
    '+0 open b',
  ]);
  t.strictSame([after(alive), after(listing(), alive)], [[], []], 'not one that never failed');
});

t.test('admitted members and hubs are dialed, whichever is known first', async (t) => {
  const inputs: RecordInput[] = [
    { kind: 'admitted', ids: new Set(['a', 'b', 'hub']) },
    { kind: 'hubs', hubs: ['a', 'hub', 'stranger'].map((id) => member(id)) },
    listing(member('a'), member('b'), member('stranger')),
  ];
  for (let first = 0; first < inputs.length; first++) {
    const order = [...inputs.slice(first), ...inputs.slice(0, first)];
    t.strictSame(new RecordBench().after(order, 1000, /dial/).sort(), ['+0 dial b', '+0 dial hub']);
  }
});

t.test('a pinned connection stays open although gossip does not need it', async (t) => {
  const bench = new RecordBench();
  const pin = (isPinned: boolean): RecordInput => ({ kind: 'pinned', member: 'b', isPinned });
  t.strictSame(bench.after([pin(true), connected('b')], 60_000, /disconnect/), []);
  t.strictSame(bench.after([pin(false)], 30_000, /disconnect/), ['+30000 disconnect b']);
});

t.test('a connected member of a large swarm plans its connections less often', async (t) => {
  for (const [count, isConnected, wantMs] of [
    [7, true, 0],
    [17, true, 200],
    [200, true, 2000],
    [17, false, 0],
  ] as const) {
    const bench = new RecordBench();
    const ids = ['hub', ...namesOf(count - 2)];
    bench.give({ kind: 'admitted', ids: new Set(ids) }, ...(isConnected ? [connected('m0')] : []));
    const members = ['a', ...ids].map((id) => member(id, id === 'hub' ? { state: 'dead' } : {}));
    const inputs = [listing(...members), { kind: 'hubs', hubs: [member('hub')] } as const];
    t.strictSame(
      bench.after(inputs, 3000, /dial hub/),
      [`+${wantMs} dial hub`],
      `${count} members`,
    );
  }
});

t.test(
  'the connections for a topic follow its subscribers, and a new one is not delayed',
  async (t) => {
    const ids = namesOf(16);
    const onRings = Array.from({ length: RINGS }, (_, ring) => neighboursOn(ring, 'a', ids)).flat();
    const [one = '', two = ''] = ids.filter((id) => !onRings.includes(id));
    const bench = new RecordBench();
    bench.give(connected('b', false));
    bench.setMembers(...ids);
    bench.give(gossip(directoryOf(one, [NET])));
    t.strictSame(bench.after([{ kind: 'subscribe', topic: NET }], 100, /dial/), [`+0 dial ${one}`]);
    t.strictSame(bench.after([gossip(directoryOf(two, [NET]))], 1000, /dial/), [
      `+100 dial ${two}`,
    ]);
    bench.give(connected(one));
    const leave = { kind: 'unsubscribe', topic: NET } as const;
    t.strictSame(bench.after([leave], 30_000, /disconnect/), [`+30000 disconnect ${one}`]);
  },
);

t.test('a late timer marks the process as behind, for as long, within limits', async (t) => {
  for (const [lateMs, behindMs] of [
    [250, 0],
    [251, 3000],
    [8000, 8000],
    [60_000, 15_000],
  ] as const) {
    const lag = new Lag();
    lag.expect(1000);
    const nowMs = 1000 + lateMs;
    lag.onStep(nowMs);
    lag.onStep(nowMs + 1000);
    const isBehind = [-1, 0].map((offset) => lag.isBehind(nowMs + behindMs + offset));
    t.strictSame(isBehind, [behindMs > 0, false], `${lateMs} ms late`);
  }
  const lag = new Lag();
  lag.onStep(0);
  for (const [dueMs, nowMs] of [
    [0, 10_000],
    [10_000, 11_000],
  ] as const) {
    lag.expect(dueMs);
    lag.onStep(nowMs);
  }
  t.ok(lag.isBehind(19_999), 'a shorter delay does not end it early');
});

t.test(
  'from behind a metered link, only direct neighbours on the same site are free',
  async (t) => {
    const members = [
      { id: 'site' },
      { id: 'hidden', isIndirect: true },
      { id: 'cloud' },
      { id: 'far' },
    ];
    const links = {
      metered: new Set(['me', 'site', 'hidden', 'far']),
      nearby: new Set(['site', 'hidden', 'cloud']),
    };
    t.strictSame([...meteredMembers('me', members, links)], ['me', 'hidden', 'cloud', 'far']);
    t.strictSame(meteredMembers('cloud', members, links), links.metered);
  },
);
