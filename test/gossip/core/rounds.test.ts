import t from 'tap';
import type { RecordMember } from '../../../src/gossip/core/record-dialer.ts';
import { neighboursOn } from '../../../src/gossip/core/rings.ts';
import { Rounds, SILENT_MS } from '../../../src/gossip/core/rounds.ts';
import { timesOf } from './bench.ts';
import { DELTA, member, RoundsBench, requestOf, run } from './rounds-bench.ts';

const IDS = ['a', 'b', 'c'];

function startNode(self: string): Rounds {
  const rounds = new Rounds(self, 0, { knowsSubscriptions: () => true, isConnected: () => true });
  const members = IDS.map((id) => [id, { id, address: id, port: 1, state: 'alive' }] as const);
  rounds.setMembers(new Map(members), 0);
  return rounds;
}

t.test('a silent node counts again after a restart, even if gossip has the deltas', async (t) => {
  const origin = startNode('a');
  const nodes = new Map([
    ['a', origin],
    ['b', startNode('b')],
  ]);
  let silent: readonly string[] = [];
  const step = (id: string, node: Rounds, nowMs: number) => {
    node.timeout(nowMs);
    const { sends, questions, results } = node.takeReady();
    for (const { question, facts } of questions) node.answer(question, facts, nowMs);
    for (const { member, message } of sends)
      if (message.kind !== 'digests') nodes.get(member)?.receive(id, message, nowMs);
    for (const result of results) if (id === 'a' && result.kind === 'silent') silent = result.ids;
  };
  const ask = (members: readonly string[], fromMs: number) => {
    const requests = members.map((member, request) => ({ member, request, facts: ['fact'] }));
    origin.start([], requests, fromMs);
    for (let nowMs = fromMs; nowMs < fromMs + 2 * SILENT_MS; nowMs += 10)
      for (const [id, node] of nodes) step(id, node, nowMs);
  };
  ask(['b', 'c'], 0);
  t.strictSame(silent, ['c']);
  // The new process has not read the requests that called its predecessor silent.
  nodes.set('c', startNode('c'));
  ask(['b'], 20_000);
  t.strictSame(silent, []);
});

t.test('a notice about one silent member finds no further one silent', async (t) => {
  const origin = startNode('a');
  const b = startNode('b');
  let silent: readonly string[] = [];
  let isAnswering = true;
  const requests = ['b', 'c'].map((member, request) => ({ member, request, facts: ['fact'] }));
  origin.start([], requests, 0);
  for (let nowMs = 0; nowMs < 10 * SILENT_MS; nowMs += 10) {
    origin.timeout(nowMs);
    const { sends, results } = origin.takeReady();
    for (const result of results) if (result.kind === 'silent') silent = result.ids;
    isAnswering &&= silent.length === 0;
    if (!isAnswering) continue;
    for (const { member, message } of sends)
      if (member === 'b' && message.kind !== 'digests') b.receive('a', message, nowMs);
    b.timeout(nowMs);
    const ready = b.takeReady();
    for (const { question, facts } of ready.questions) b.answer(question, facts, nowMs);
    for (const { message } of ready.sends)
      if (message.kind !== 'digests') origin.receive('b', message, nowMs);
  }
  t.strictSame(silent, ['c']);
});

const silentAt = (id: string, incarnation = 0) => ({ silent: [{ id, incarnation }] });

t.test('the origin gets the facts that hold on each member that it asked', async (t) => {
  const bench = new RoundsBench('b', 'c');
  t.strictSame(bench.ask(['b', 'c', 'a'], ['x', 'y']), [
    '0 b: request b? facts x,y',
    '0 c: request c? facts x,y',
    '0 question of a: x,y',
  ]);
  t.strictSame(bench.report('c'), [], 'a receipt');
  t.strictSame(bench.report('c', run(0, 1, 'answered', [0])), ['0 answers 2:[y]']);
  t.strictSame(bench.report('b', run(0, 1)), ['0 answers 1:[x,y]']);
  t.strictSame(bench.answer('x', 'other'), ['0 answers 3:[x]']);
  t.equal(bench.rounds.nextDeadlineMs(), Number.POSITIVE_INFINITY);
  t.strictSame([bench.report('b', run(0, 1)), bench.answer('x')], [[], []], 'after its end');
});

t.test('each list of facts gets its own round, and the deltas travel with the first', async (t) => {
  const bench = new RoundsBench('b', 'c', 'd');
  const requests = ['b', 'c', 'd'].map((member, request) => {
    return { request, member, facts: member === 'c' ? ['xy'] : ['x', 'y'] };
  });
  bench.rounds.start([{ delta: DELTA, receivers: [] }], requests, 0);
  t.strictSame(bench.take(), [
    '0 b: request b? facts x,y deltas net',
    '0 c: request c? facts xy',
    '0 d: request d? facts x,y deltas net',
  ]);
  t.strictSame(bench.fail('b'), ['0 answers 0:[]'], 'gossipsub has already sent this delta');
});

t.test('a member forwards the subtrees, and sends one report for all of them', async (t) => {
  const bench = new RoundsBench('p', 'b', 'c', 'd');
  t.strictSame(bench.request('a?(b(c?) d?)', { facts: ['x', 'y'], deltas: [DELTA] }), [
    '0 b: request b(c?) facts x,y deltas net',
    '0 d: request d? facts x,y deltas net',
    '0 question of p: x,y',
    '0 received net',
  ]);
  t.strictSame([bench.answer('x'), bench.report('d', run(0, 1))], [[], []]);
  t.strictSame(bench.report('b', run(0, 2)), [
    '0 p: report 7: 0+1 answered lacking 1, 1+3 answered',
  ]);
  t.strictSame(bench.request('a', { facts: ['x'] }), ['0 p: report 7: 0+1 answered'], 'not asked');
  t.strictSame(bench.until(10_000), []);
});

t.test('a slow subtree causes a receipt, and then partial reports with backoff', async (t) => {
  const bench = new RoundsBench('p', 'b');
  bench.until(1000);
  bench.request('a?(b(c d e))');
  bench.until(1010);
  bench.report('b', run(0, 1));
  t.strictSame(bench.until(1200), ['1150 p: report 7: 1+1 answered']);
  t.strictSame([bench.report('b'), bench.until(1500)], [[], []], 'nothing new');
  t.strictSame([bench.answer(), bench.until(1700), bench.report('b', run(1, 1))], [[], [], []]);
  t.strictSame(bench.until(3000), ['2000 p: report 7: 0+1 answered, 2+1 answered']);
  t.strictSame(bench.until(10_000), ['5000 p: report 7: 3+2 unreached']);
});

t.test('a member that does not answer its own question fails after four seconds', async (t) => {
  const bench = new RoundsBench('p', 'b');
  bench.request('a?(b)');
  bench.report('b');
  t.strictSame(bench.until(10_000), ['150 p: report 7: receipt', '4000 p: report 7: 0+2 failed']);
  bench.rounds.start(
    [{ delta: DELTA, receivers: ['a'] }],
    [{ request: 1, member: 'a', facts: ['x'] }],
    10_000,
  );
  bench.take();
  t.strictSame(bench.until(20_000), ['14000 answers 1:[]'], 'the origin has its own delta');
});

t.test('a request for another root, or beyond the limit of rounds, is unreached', async (t) => {
  const bench = new RoundsBench('p', 'b');
  t.strictSame(bench.request('b(a)', { deltas: [DELTA] }), [
    '0 p: report 7: 0+2 unreached',
    '0 received net',
  ]);
  const request = requestOf('a?');
  for (let i = 1; i < 4096; i++) bench.rounds.receive('p', request, 0);
  bench.rounds.takeReady();
  t.strictSame(bench.request('a?'), ['0 question of p: ']);
  t.strictSame(bench.request('a?'), ['0 p: report 7: 0+1 unreached']);
});

t.test('a lost link fails a child, and abandons the rounds of a parent', async (t) => {
  const failed = ['0 p: report 7: 0+1 answered, 1+1 failed, 2+1 unreached'];
  const forwarding = () => {
    const bench = new RoundsBench('p', 'b', 'c');
    bench.request('a(b(c))');
    return bench;
  };
  t.strictSame(forwarding().fail('b'), failed);
  t.strictSame(forwarding().setMembers('p', 'c'), failed, 'the child has died');
  t.strictSame([forwarding().fail('c'), forwarding().setMembers('p', 'b')], [[], []]);
  const orphan = forwarding();
  t.strictSame([orphan.fail('p'), orphan.until(10_000)], [[], []]);
});

t.test('a child is silent after 600 ms, unless its route is slow', async (t) => {
  const cases: [string, RecordMember, string[]][] = [
    ['connected', member('b'), ['600 p: report 7: 1+1 silent', '600 stalled b']],
    ['not a member', member('other'), ['600 p: report 7: 1+1 silent']],
    ['metered', member('b', { isMetered: true }), ['4000 p: report 7: 1+1 failed']],
    ['indirect', member('b', { isIndirect: true }), ['4000 p: report 7: 1+1 failed']],
    ['dialed', member('b'), ['4000 p: report 7: 1+1 failed']],
  ];
  for (const [name, child, want] of cases) {
    const bench = new RoundsBench('p', child);
    if (name === 'dialed') bench.unconnected.add('b');
    bench.request('a(b)');
    bench.until(150);
    t.strictSame(bench.until(10_000), want, name);
  }
});

/** Returns how long the next round waits for `b`, or `undefined` if it does not report a stall. */
function timeoutOfB(bench: RoundsBench): number | undefined {
  const startMs = bench.nowMs;
  bench.write('b');
  const [stalledMs] = timesOf(bench.until(startMs + 5000, /stalled b/));
  return stalledMs && stalledMs - startMs;
}

function respondAfter(bench: RoundsBench, ...delaysMs: number[]): RoundsBench {
  for (const delayMs of delaysMs) {
    bench.write('b');
    bench.until(bench.nowMs + delayMs);
    bench.report('b', run(0, 1));
  }
  return bench;
}

t.test('the timeout of a child is twice its last response time, if that was slow', async (t) => {
  for (const [delaysMs, want] of [
    [[300], 600],
    [[400], 800],
    [[900], 1800],
    [[400, 700], 1400],
    [[400, 10], 600],
  ] as const) {
    const bench = new RoundsBench('b', 'c');
    bench.until(1000);
    t.equal(timeoutOfB(respondAfter(bench, ...delaysMs)), want, `after ${delaysMs} ms`);
  }
  const rejoined = respondAfter(new RoundsBench('b'), 400);
  rejoined.setMembers();
  rejoined.setMembers('b');
  t.equal(timeoutOfB(rejoined), 600, 'forgotten with the member');
});

t.test('only the first report of a child measures its response time', async (t) => {
  const bench = new RoundsBench('b');
  bench.write('b');
  bench.until(400);
  bench.report('b');
  bench.until(1000);
  bench.report('b', run(0, 1));
  bench.report('b', run(0, 1));
  t.equal(timeoutOfB(bench), 800);
});

t.test('a stalled child is reported once, until its link is replaced', async (t) => {
  const bench = new RoundsBench('b');
  t.strictSame([timeoutOfB(bench), timeoutOfB(bench)], [600, undefined]);
  bench.fail('b');
  t.equal(timeoutOfB(bench), 600);
});

t.test('a pause of this process restarts the timeouts of the children', async (t) => {
  for (const [lateMs, want] of [
    [100, 700],
    [101, 701 + 600],
  ] as const) {
    const bench = new RoundsBench('b');
    bench.write('b');
    bench.nowMs = 600 + lateMs;
    t.strictSame(bench.until(5000, /stalled/), [`${want} stalled b`]);
  }
});

t.test('deltas that miss a receiver are handed to gossipsub once', async (t) => {
  const bench = new RoundsBench('b', 'c');
  bench.write('b', 'c');
  t.strictSame([bench.report('b', run(0, 1)), bench.report('c', run(0, 1))], [[], []]);
  bench.write('b', 'c');
  t.strictSame([bench.fail('b'), bench.fail('c')], [['0 undelivered net'], []]);
});

t.test('a member that leaves a question unanswered is announced as silent to all', async (t) => {
  const down = member('down', { state: 'restarting' });
  const bench = new RoundsBench('b', member('c', { state: 'suspect' }), down, 'unknown');
  bench.unknown.add('unknown');
  bench.ask(['b']);
  t.strictSame(bench.until(600), [
    '600 answers 1:[]',
    '600 b: request b silent b',
    '600 c: request c silent b',
    '600 silent [b]',
    '600 stalled b',
  ]);
  bench.report('c', run(0, 1));
  t.strictSame(bench.write(), [], 'it causes no round by itself');
  t.strictSame(bench.write('c'), [
    '600 b: request b deltas net silent b',
    '600 c: request c deltas net silent b',
  ]);
  t.strictSame(
    [bench.report('c', run(0, 1)), bench.until(10_000)],
    [[], []],
    'nobody waits for it',
  );
  bench.setMembers(member('b', { state: 'restarting' }), 'c');
  t.strictSame(bench.write('c'), ['10000 c: request c deltas net silent b']);
  t.strictSame(bench.fail('c'), ['10000 undelivered net']);
  t.strictSame(bench.setMembers('c'), ['10000 silent []']);
});

t.test('other misses do not make a member silent', async (t) => {
  const misses: Record<string, (bench: RoundsBench) => unknown> = {
    'a round without facts': (bench) => bench.write('b'),
    'a failed link': (bench) => [bench.ask(['b']), bench.rounds.linkFailed('b', 0)],
    'a restart': (bench) => [
      bench.ask(['b']),
      bench.setMembers(member('b', { state: 'restarting' })),
    ],
  };
  for (const [name, miss] of Object.entries(misses)) {
    const bench = new RoundsBench('b');
    miss(bench);
    t.strictSame(bench.until(10_000, /silent/), [], name);
  }
});

t.test('after three silent members, further findings wait for the rate limit', async (t) => {
  const paced = (untilMs: number) => {
    const bench = new RoundsBench('p', 'b', 'x', 'y', 'z');
    bench.request('a', { silent: ['x', 'y', 'z'].map((id) => ({ id, incarnation: 0 })) });
    bench.until(untilMs);
    bench.ask(['b']);
    return bench;
  };
  t.strictSame(paced(3000).until(9000, /silent \[/), ['5000 silent [x,y,z,b]']);
  t.strictSame(
    paced(3000).report('b', run(0, 1, 'silent')),
    ['3000 answers 1:[]'],
    'also by report',
  );
});

t.test('a finding that another node has already announced causes no notice', async (t) => {
  const bench = new RoundsBench('p', 'b');
  bench.ask(['b']);
  bench.request('a', silentAt('b'));
  t.strictSame(bench.until(5000, /request/), []);
});

t.test('the silent members of a request are adopted, until they refute it', async (t) => {
  const bench = new RoundsBench('p', 'b', member('down', { state: 'restarting' }));
  const silent = ['b', 'down', 'stranger'].map((id) => ({ id, incarnation: 2 }));
  t.strictSame(bench.request('a(b)', { silent }), [
    '0 b: request b silent b,down,stranger',
    '0 p: report 7: 0+1 answered, 1+1 unreached',
    '0 silent [b]',
  ]);
  const lists = (more: Parameters<typeof requestOf>[1]) =>
    bench.request('a', more).filter((line) => line.includes('silent'));
  t.strictSame(lists({ origin: 'b', incarnation: 2 }), []);
  t.strictSame(lists({ origin: 'b', incarnation: 3 }), ['0 silent []']);
  lists({ origin: 'new', incarnation: 9 });
  bench.setMembers('p', 'new');
  t.strictSame(lists(silentAt('new')), ['0 silent [new]'], 'strangers are not remembered');
});

t.test('a member refutes its silence to all, and repeats that to one that missed it', async (t) => {
  const bench = new RoundsBench('p', 'b');
  const noticesAfter = (untilMs: number, ...origins: string[]) => {
    for (const origin of origins) bench.request('a', { ...silentAt('a'), origin });
    return bench.until(untilMs, /request/);
  };
  t.strictSame(noticesAfter(100, 'p', 'p'), [
    '0 b: request b incarnation 1',
    '0 p: request p incarnation 1',
  ]);
  t.strictSame(noticesAfter(1000, 'b'), ['250 b: request b incarnation 1']);
  bench.request('a', { ...silentAt('a'), origin: 'new' });
  bench.setMembers('p', 'b', 'new');
  t.strictSame(noticesAfter(2000, 'p'), ['1000 p: request p incarnation 1']);
});

/** On the ring of these subscribers, `FAR` is opposite `a`, and the others are between them. */
const SUBSCRIBERS = ['b', 'c', 'd'];
const RELAYS = neighboursOn(0, 'a', SUBSCRIBERS);
const FAR = SUBSCRIBERS.find((id) => !RELAYS.includes(id))!;

const relayOfFar = (bench: RoundsBench) =>
  bench
    .write(...SUBSCRIBERS)
    .join()
    .match(new RegExp(`(\\w)\\(${FAR}`))?.[1];

t.test('only a live, direct, responsive member with known subscriptions relays', async (t) => {
  for (const [unfit = '', other] of [RELAYS, RELAYS.toReversed()]) {
    const start = (more: Partial<RecordMember> = {}) =>
      new RoundsBench(...SUBSCRIBERS.map((id) => member(id, id === unfit ? more : {})));
    const [unknown, silent] = [start(), start()];
    unknown.unknown.add(unfit);
    silent.request('a', silentAt(unfit));
    const benches = [start({ state: 'suspect' }), start({ isIndirect: true }), unknown, silent];
    t.strictSame(benches.map(relayOfFar), [other, other, other, other]);
  }
});

t.test('a member that was missed is reached another way for ten seconds', async (t) => {
  const usual = relayOfFar(new RoundsBench(...SUBSCRIBERS))!;
  const other = RELAYS.find((id) => id !== usual)!;
  const after = (...runs: Parameters<typeof run>[]) => {
    const bench = new RoundsBench(...SUBSCRIBERS);
    bench.write(...SUBSCRIBERS);
    bench.report(other, run(0, 1));
    bench.report(usual, ...runs.map((args) => run(...args)));
    return bench;
  };
  t.equal(relayOfFar(after([0, 1], [1, 1, 'unreached'])), usual, 'it was never tried');
  t.strictSame(after([0, 1, 'failed'], [1, 1, 'unreached']).write(...SUBSCRIBERS), [
    `0 ${other}: request ${other}(${FAR}(${usual})) deltas net`,
  ]);
  for (const [nowMs, want] of [
    [9999, other],
    [10_000, usual],
  ] as const) {
    const bench = after([0, 1], [1, 1, 'silent']);
    bench.until(nowMs);
    t.equal(relayOfFar(bench), want, `at ${nowMs}`);
  }
  const both = after([0, 2, 'failed']);
  t.equal(relayOfFar(both), other, 'each member of a run counts');
});
