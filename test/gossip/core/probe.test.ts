import t from 'tap';
import { namesOf, timesOf } from './bench.ts';
import { at, id, packet, update } from './swim-notation.ts';
import { NEVER_MS, ProberBench } from './swim-parts.ts';

const TRIO = ['ann', 'bob', 'cat'];

/** Returns a bench whose probe of `ann`, sent at 500 ms, has had no ack until `nowMs`. */
function unanswered(nowMs: number, members = TRIO): ProberBench {
  const bench = new ProberBench(members);
  bench.until(nowMs);
  return bench;
}

t.test('members are probed in turn, one per interval', async (t) => {
  const bench = new ProberBench(['ann', 'bob']);
  bench.prober.add(id('bob'), 300);
  t.strictSame(bench.answerUntil(3000), [
    '500 ann: ping ann',
    '1500 bob: ping bob',
    '2500 ann: ping ann',
  ]);
  t.has(bench.prober.stats, { probes: 3, probesIndirect: 0, probesFailed: 0 });
});

t.test('an unanswered probe tries relays, TCP and the stream before it fails', async (t) => {
  const bench = new ProberBench(TRIO);
  t.strictSame(bench.until(1500), [
    '500 ann: ping ann',
    '1000 bob: pingRequest ann detour',
    '1000 cat: pingRequest ann detour',
    '1000 connect ann for 500',
    '1000 stream to ann: ping ann detour repeated',
    '1500 ann failed',
    '1500 bob: ping bob',
  ]);
  t.has(bench.prober.stats, { probes: 2, probesIndirect: 1, probesFailed: 1 });
});

t.test('relays are up to three live members with a direct, unmetered route', async (t) => {
  const bench = new ProberBench(['ann', 'bob suspect 0', 'cat', 'ed', 'flo']);
  bench.parts.makeIndirect('cat');
  bench.parts.table.metered = new Set(['ed']);
  t.strictSame(bench.until(1000, /pingRequest/), ['1000 flo: pingRequest ann detour']);
  t.equal(new ProberBench(namesOf(9)).until(1000, /pingRequest/).length, 3);
});

t.test('any ack ends a probe, but only a first direct one measures the round trip', async (t) => {
  for (const [from, start, want] of [
    ['ann', 'ann: ping', { member: 'ann', rttMs: 600 }],
    ['ann', 'stream to ann', undefined],
    ['bob', 'bob: pingRequest', undefined],
  ] as const) {
    const bench = unanswered(1100);
    bench.parts.awareness.change(2);
    t.strictSame(bench.ack(from, start), want, start);
    t.equal(bench.ack(from, start), undefined, 'a duplicate');
    t.equal(bench.parts.awareness.score, 1, 'local health improves once');
    t.ok(bench.parts.get('ann').reachability.isVerified);
    t.strictSame(bench.until(1500), ['1500 bob: ping bob']);
  }
});

t.test('an ack shows whether the direct route or only a detour works', async (t) => {
  for (const [start, want] of [
    ['ann: ping', { isDirect: true, isIndirect: false }],
    ['stream to ann', { isDirect: false, isIndirect: true }],
  ] as const) {
    const bench = unanswered(1100);
    bench.ack('ann', start);
    const { isDirect, isIndirect } = bench.parts.get('ann').reachability;
    t.strictSame({ isDirect, isIndirect }, want, start);
  }
});

t.test('an ack with another sequence number does not end a probe', async (t) => {
  const bench = unanswered(1100);
  t.equal(bench.prober.onAck(bench.wire.seqOf('ann: ping') + 4, id('stranger'), 1100), undefined);
  t.strictSame(bench.until(1500, /failed/), ['1500 ann failed']);
});

t.test('a late ack still measures the round trip, unless it indicates a stall', async (t) => {
  for (const [rttMs, want] of [
    [2000, { member: 'ann', rttMs: 2000 }],
    [2001, undefined],
  ] as const) {
    const bench = unanswered(500 + rttMs);
    const { reachability } = bench.parts.get('ann');
    reachability.onRoundTrip(5000);
    t.strictSame(bench.ack('ann', 'ann: ping ann'), want);
    t.equal(reachability.roundTripMs, want?.rttMs ?? 0);
    t.strictSame(bench.until(4500, /failed/), ['4500 bob failed'], 'the next probe continues');
  }
});

t.test('a late ack from a member that has been forgotten since is harmless', async (t) => {
  const bench = unanswered(1600);
  bench.parts.table.forget(bench.parts.get('ann'));
  t.strictSame(bench.ack('ann', 'ann: ping ann'), { member: 'ann', rttMs: 1100 });
});

t.test('each relay that sends no nack counts against local health', async (t) => {
  for (const [members, nacks, offset, want] of [
    [TRIO, 0, 0, 2],
    [TRIO, 1, 0, 1],
    [TRIO, 2, 0, 0],
    [TRIO, 3, 0, 0],
    [TRIO, 2, 4, 2],
    [['ann'], 0, 0, 1],
  ] as const) {
    const bench = unanswered(1400, [...members]);
    const { awareness } = bench.parts;
    awareness.change(1);
    for (let i = 0; i < nacks; i++) bench.prober.onNack(bench.wire.seqOf('bob') + offset);
    bench.until(1500);
    t.equal(awareness.score - 1, want, `${members.length - 1} relays, ${nacks} nacks`);
  }
  t.doesNotThrow(() => new ProberBench(TRIO).prober.onNack(4), 'a nack without a probe');
});

t.test('a slow member probes less often, waits longer, and repeats its ping', async (t) => {
  const bench = new ProberBench(['ann']);
  bench.parts.awareness.change(2);
  t.strictSame(bench.until(3500, /^\d+ (ann|connect)/), [
    '500 ann: ping ann',
    '1500 ann: ping ann repeated',
    '2000 connect ann for 1500',
    '2500 ann: ping ann repeated',
    '3500 ann failed',
    '3500 ann: ping ann',
  ]);
  bench.ack('ann');
  t.strictSame(timesOf(bench.answerUntil(13_500)), [7500, 10_500, 12_500, 13_500]);
});

t.test('the ack of a repeated ping ends the probe, but measures no round trip', async (t) => {
  const bench = new ProberBench(['ann']);
  bench.parts.awareness.change(2);
  bench.until(1600);
  t.equal(bench.ack('ann', 'ann: ping ann repeated'), undefined);
  t.strictSame(bench.until(3499), []);
});

t.test('the timeouts for a distant member grow with its round trip', async (t) => {
  const bench = new ProberBench(['ann']);
  bench.parts.makeDistant('ann', 400);
  t.strictSame(bench.until(2900, /connect|failed/), [
    '1100 connect ann for 1800',
    '2900 ann failed',
  ]);
  const answered = new ProberBench(['ann']);
  answered.parts.makeDistant('ann', 400);
  t.strictSame(timesOf(answered.answerUntil(1500)), [500, 1500], 'the interval does not');
});

t.test('the TCP connection of a probe ends it if it is answered or refused', async (t) => {
  for (const [result, failure, later, stats] of [
    ['answered', undefined, [], { probesTcpOnly: 1, probesFailed: 0 }],
    ['refused', { member: 'ann', evidence: 'exited' }, [], { probesTcpOnly: 0, probesFailed: 1 }],
    ['connected', undefined, ['1500 ann failed'], { probesTcpOnly: 0, probesFailed: 1 }],
    ['timeout', undefined, ['1500 ann failed'], { probesTcpOnly: 0, probesFailed: 1 }],
  ] as const) {
    const bench = unanswered(1100);
    t.strictSame(bench.endConnect('ann', result), failure, result);
    t.strictSame(bench.until(1500, /failed/), later);
    t.equal(bench.endConnect('ann', 'refused'), undefined, 'the result of an earlier probe');
    t.has(bench.prober.stats, stats);
  }
  t.equal(new ProberBench(TRIO).prober.onConnect(4, 'refused'), undefined, 'without a probe');
});

t.test('TCP is not tried at an address that may belong to another host', async (t) => {
  const hidden = new ProberBench(['ann']);
  hidden.parts.makeIndirect('ann');
  for (const bench of [hidden, new ProberBench(['ann alive 0 at me'])]) {
    t.strictSame(bench.check('ann', true), []);
    t.strictSame(bench.until(1500, /connect|failed/), ['1500 ann failed']);
  }
});

t.test('removing a member ends its probe, and removing the last one ends probing', async (t) => {
  for (const [removed, want] of [
    ['ann', ['1500 bob: ping bob']],
    ['bob', ['1500 ann failed', '1500 cat: ping cat']],
  ] as const) {
    const bench = unanswered(1100);
    bench.prober.remove(bench.parts.set(`${removed} dead 0`).update.member);
    t.strictSame(bench.until(1500), want);
  }
  const { prober, parts } = new ProberBench(['ann']);
  prober.remove(parts.set('ann dead 0').update.member);
  prober.postpone(1000);
  t.strictSame([prober.onTimeout(5000), prober.nextDeadlineMs()], [[], Number.POSITIVE_INFINITY]);
});

t.test('a pause of this process delays every stage of a probe', async (t) => {
  const paused = (nowMs: number) => {
    const bench = new ProberBench(['ann']);
    bench.parts.awareness.change(1);
    bench.until(nowMs);
    bench.prober.postpone(10_000);
    return bench;
  };
  t.strictSame(paused(100).until(10_500), ['10500 ann: ping ann']);
  t.strictSame(paused(600).until(12_500, /ann: ping ann rep|connect|failed/), [
    '11500 ann: ping ann repeated',
    '11500 connect ann for 1000',
    '12500 ann failed',
  ]);
  t.strictSame(paused(1600).until(12_500, /connect|failed/), ['12500 ann failed']);
  const answered = paused(600);
  answered.ack('ann');
  t.strictSame(answered.until(12_500), ['12500 ann: ping ann']);
});

t.test('a member across a metered link is probed only while there is doubt', async (t) => {
  const bench = new ProberBench(['ann', 'bob']);
  bench.parts.table.metered = new Set(['ann']);
  const probedUntil = (nowMs: number) => bench.answerUntil(nowMs).map((line) => line.split(' ')[3]);
  t.strictSame(probedUntil(4000), ['ann', 'bob', 'bob', 'bob']);
  bench.parts.table.metered = new Set(['ann', 'bob']);
  t.strictSame(probedUntil(6000), []);
  bench.parts.set('bob suspect 0');
  t.strictSame(probedUntil(8000), ['bob,', 'bob,']);
});

t.test('a ping carries gossip only on a route that is likely to work', async (t) => {
  const pingOnce = (text: string, route?: 'makeDirect' | 'makeIndirect') => {
    const { prober, parts } = new ProberBench([text]);
    if (route !== undefined) parts[route]('ann');
    parts.queue.put(update('ed left 0'));
    prober.pingOnce(parts.get('ann'), 7000);
    return parts.sent();
  };
  t.strictSame(pingOnce('ann', 'makeDirect'), ['ann: ping ann, ed left 0']);
  t.strictSame(pingOnce('ann'), ['ann: ping ann, ed left 0', 'stream to ann: ping ann detour']);
  t.strictSame(pingOnce('ann', 'makeIndirect'), [
    'ann: ping ann',
    'stream to ann: ping ann detour, ed left 0',
  ]);
  t.strictSame(pingOnce('ann suspect 0', 'makeDirect'), ['ann: ping ann, ann suspect 0']);
  t.strictSame(pingOnce('ann dead 0'), ['ann: ping ann, ann dead 0 age 7']);
});

t.test('pings to a member behind NAT carry both mappings, for hole punching', async (t) => {
  const bench = new ProberBench(TRIO);
  const { prober, parts } = bench;
  parts.makeIndirect('ann');
  parts.makeDirect('bob');
  prober.onMapping(id('ann'), at('told'), id('ann'));
  for (const [member, from] of [
    ['me', 'cat'],
    ['me', 'stranger'],
    ['stranger', 'stranger'],
    ['ann', 'bob'],
  ] as const)
    prober.onMapping(id(member), at('untrusted'), id(from));
  t.strictSame(bench.until(500), [
    '500 ann: ping ann',
    '500 stream to ann: ping ann detour',
    '500 told: ping ann detour',
  ]);
  prober.onMapping(id('me'), at('public'), id('bob'));
  parts.get('ann').reachability.onPacket(at('nat'));
  prober.pingOnce(parts.get('ann'), 500);
  t.strictSame(bench.take(/nat:/), [
    '500 nat: ping ann detour, mapping of me is public, mapping of ann is nat',
  ]);
});

t.test('a ping is acknowledged unless it is meant for another member', async (t) => {
  const { prober, parts } = new ProberBench([]);
  const targets = [id('me'), undefined, id('bob')];
  t.strictSame(
    targets.map((target, seq) => prober.onPing(seq, target, at('ann'))),
    [true, true, false],
  );
  t.strictSame(parts.sent(), ['ann: ack 0', 'ann: ack 1']);
});

/** Returns a bench without probes of its own, which `ed` asks at 100 ms to ping `ann` at `address`. */
function relaying(known: string | undefined, address = 'ann'): ProberBench {
  const bench = new ProberBench([], { relaysMax: 2 });
  if (known !== undefined) bench.parts.set(known);
  bench.nowMs = 100;
  bench.prober.onPingRequest(41, id('ann'), at(address), at('ed'), 100);
  return bench;
}

t.test('a relay pings the requested address, with the suspicion that it knows', async (t) => {
  t.strictSame(relaying(undefined).take(), ['100 ann: ping ann']);
  t.strictSame(relaying('ann suspect 0', 'old').take(), ['100 old: ping ann, ann suspect 0']);
  const bench = relaying('ann');
  bench.take();
  bench.parts.makeIndirect('ann');
  bench.prober.onPingRequest(45, id('ann'), at('ann'), at('ed'), 100);
  t.strictSame(bench.take(), ['100 ann: ping ann', '100 stream to ann: ping ann detour']);
});

t.test(
  'a relay forwards an ack for one interval, and sends a nack before the timeout',
  async (t) => {
    for (const [ackMs, want] of [
      [499, ['499 ed: ack 41']],
      [1099, ['500 ed: nack 41', '1099 ed: ack 41']],
      [1100, ['500 ed: nack 41']],
    ] as const) {
      const bench = relaying('ann');
      bench.take();
      const before = bench.until(ackMs);
      t.strictSame([bench.ack('ann'), bench.ack('ann')], [undefined, undefined]);
      t.strictSame([...before, ...bench.take(), ...bench.until(5000)], want);
    }
  },
);

t.test('concurrent relays are limited', async (t) => {
  const bench = relaying('ann');
  for (const seq of [45, 49]) bench.prober.onPingRequest(seq, id('ann'), at('ann'), at('ed'), 100);
  t.strictSame(bench.until(500, /nack/), ['500 ed: nack 41', '500 ed: nack 45']);
  t.has(bench.prober.stats, { relays: 2, relaysRefused: 1 });
});

// ---- exit checks and silence tests

const checking = (members = TRIO) => new ProberBench(members, { probeIntervalMs: NEVER_MS });
const EXITED = { member: 'ann', evidence: 'exited' };

t.test('an exit check connects after a missing ack, and reports a refusal', async (t) => {
  const bench = checking();
  t.strictSame(bench.check('ann'), ['0 ann: ping ann']);
  t.strictSame(bench.until(699), ['200 connect ann for 500', '200 stream to ann: ping ann detour']);
  t.strictSame(bench.endConnect('ann', 'refused'), EXITED);
  t.equal(bench.endConnect('ann', 'refused'), undefined, 'only once');
});

t.test('an exit check ends without a report on any other outcome', async (t) => {
  const endings: Record<string, (bench: ProberBench) => unknown> = {
    'an ack': (bench) => bench.ack('ann'),
    'an accepted connection': (bench) => bench.endConnect('ann', 'connected'),
    'a connection timeout': (bench) => bench.endConnect('ann', 'timeout'),
    'no result in time': (bench) => bench.until(700)[0],
  };
  for (const [name, end] of Object.entries(endings)) {
    const bench = checking();
    bench.check('ann');
    bench.until(300);
    t.equal(end(bench), undefined, name);
    t.equal(bench.endConnect('ann', 'refused'), undefined);
  }
  const bench = checking();
  bench.check('ann');
  bench.parts.set('ann dead 0');
  t.strictSame(bench.until(200), [], 'the member has died');
  t.equal(bench.check('ann').length, 1);
});

t.test('a refusal alone is no exit: the ping must time out too', async (t) => {
  const bench = checking();
  t.strictSame(bench.check('ann', true), [
    '0 ann: ping ann',
    '0 connect ann for 500',
    '0 stream to ann: ping ann detour',
  ]);
  t.equal(bench.endConnect('ann', 'refused'), undefined);
  t.strictSame(bench.until(5000), ['200 ann exited']);
  bench.parts.makeDirect('bob');
  t.strictSame(bench.check('bob', true), ['5000 bob: ping bob', '5000 connect bob for 500']);
  bench.endConnect('bob', 'refused');
  bench.ack('bob');
  t.strictSame(bench.until(10_000), []);
});

t.test('exit checks are limited to one per member, and in total', async (t) => {
  const bench = new ProberBench(TRIO, { checksMax: 2 });
  t.strictSame(
    ['ann', 'ann', 'bob', 'cat'].map((name) => bench.check(name).length),
    [1, 0, 1, 0],
  );
  t.equal(bench.prober.stats.checks, 2);
});

t.test('an exit check waits longer for a distant member, and after a pause', async (t) => {
  const bench = checking();
  bench.parts.makeDistant('ann', 400);
  bench.check('ann');
  bench.prober.postpone(1000);
  t.strictSame(bench.until(1700, /connect/), ['1600 connect ann for 500']);
  bench.prober.postpone(1000);
  t.strictSame(bench.until(3099), []);
  t.strictSame(bench.endConnect('ann', 'refused'), EXITED);
});

/** Returns a bench that has sent the exit check of `ann`, which has answered directly before. */
function lost(members = TRIO): ProberBench {
  const bench = checking(members);
  bench.parts.makeDirect('ann');
  bench.check('ann');
  return bench;
}

t.test('a missing ack starts a silence test, in which witnesses are asked twice', async (t) => {
  t.strictSame(lost(['ann', 'bob']).until(500), [
    '200 connect ann for 500',
    '300 ann: ping ann',
    '300 bob: pingRequest ann detour',
    '300 connect ann for 700',
    '400 ann: ping ann',
    '400 connect ann for 600',
    '500 ann: ping ann',
    '500 bob: pingRequest ann detour',
    '500 connect ann for 500',
  ]);
  const probing = new ProberBench(['ann']);
  probing.parts.makeDirect('ann');
  t.strictSame(timesOf(probing.until(1200, /connect/)), [1000, 1100, 1200], 'also in a probe');
});

t.test(
  'a silent host is reported if a witness nacks, or if there is no other member',
  async (t) => {
    const silent = { member: 'ann', evidence: 'silent' };
    for (const [members, nacks, want] of [
      [['ann', 'bob'], true, silent],
      [['ann', 'bob'], false, undefined],
      [['ann'], false, silent],
    ] as const) {
      const bench = lost([...members]);
      bench.until(1000);
      if (nacks) bench.prober.onNack(bench.wire.seqOf('bob: pingRequest'));
      const results = Array.from({ length: 6 }, () => bench.endConnect('ann', 'timeout'));
      t.strictSame(results.at(-1), want);
    }
  },
);

t.test(
  'a silence test is skipped for a metered link, and for a host known as silent',
  async (t) => {
    const [metered, silent, suspect] = [lost(), lost(), lost()];
    metered.parts.table.metered = new Set(['ann']);
    silent.parts.set('ann suspect 0').suspicion?.markSilent(100, 0);
    suspect.parts.set('ann suspect 0');
    const connects = [metered, silent, suspect].map((bench) => bench.until(1000, /connect/).length);
    t.strictSame(connects, [1, 1, 7]);
  },
);

t.test('any sign of life from a host ends its silence test', async (t) => {
  const signs: [string, number, (bench: ProberBench, firstId: number) => unknown][] = [
    ['an ack through a witness', 0, (bench) => bench.ack('bob', 'bob: pingRequest')],
    ['any packet', 0, (bench) => bench.prober.onPacket(packet('ann'), bench.nowMs)],
    ['an accepted connection', 0, (bench) => bench.endConnect('ann', 'connected')],
    ['the first connection', 0, (bench, firstId) => bench.prober.onConnect(firstId, 'connected')],
    ['its removal', 0, (bench) => bench.prober.remove(id('ann'))],
    ['not a timeout', 3, (bench, firstId) => bench.prober.onConnect(firstId, 'timeout')],
  ];
  for (const [name, roundsAfter, sign] of signs) {
    const probing = new ProberBench(TRIO);
    probing.parts.makeDirect('ann');
    for (const [bench, startMs] of [
      [lost(), 200],
      [probing, 1000],
    ] as const) {
      bench.until(startMs);
      const firstId = bench.wire.seqOf('connect ann');
      bench.until(startMs + 100);
      sign(bench, firstId);
      t.equal(bench.until(startMs + 400, /connect ann/).length, roundsAfter, name);
    }
  }
});
