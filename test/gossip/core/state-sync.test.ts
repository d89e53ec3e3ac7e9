import t from 'tap';
import { PROFILES, type SwimConfig } from '../../../src/gossip/core/config.ts';
import { correctEndpoint, forwardMove, requestMoves } from '../../../src/gossip/core/moves.ts';
import { updateMessage } from '../../../src/gossip/core/outbox.ts';
import { streamRoute } from '../../../src/gossip/core/reachability.ts';
import { StateSync } from '../../../src/gossip/core/state-sync.ts';
import { DIGEST_BUCKETS, swimPacketBytes } from '../../../src/gossip/wire/packet.ts';
import { namesOf, TimedBench, timesOf } from './bench.ts';
import { at, id, packet, update } from './swim-notation.ts';
import { SwimParts } from './swim-parts.ts';

const OWN = update('me alive 0');
const ALL_DIFFERENT = Array.from({ length: DIGEST_BUCKETS }, () => 1);
const ACK = { kind: 'ack', seq: 4 } as const;
const updatesOf = (...names: string[]) => names.map((name) => update(`${name} alive 0`));
const bytesFor = (...names: string[]) =>
  swimPacketBytes(packet('me', updatesOf(...names).map(updateMessage)));

class SyncBench extends TimedBench {
  readonly parts: SwimParts;
  readonly sync: StateSync;

  constructor(members: readonly string[], config: Partial<SwimConfig> = {}, bytesMax?: number) {
    super();
    this.parts = new SwimParts(members, bytesMax);
    const { table, out, prng } = this.parts;
    this.sync = new StateSync({ ...PROFILES.lan, ...config }, table, out, prng, () => OWN);
  }

  protected deadlineMs(): number {
    return this.sync.nextDeadlineMs();
  }

  fireTimer(): void {
    this.sync.onTimeout(this.nowMs);
    this.log(this.parts.sent());
  }

  start(address: string): string[] {
    this.sync.start(at(address), false, this.nowMs);
    return this.parts.sent();
  }

  /** Delivers a digest from `ann`. */
  digest(buckets: readonly number[], flags: { wantsReply?: boolean; busy?: boolean } = {}) {
    const digest = { kind: 'digest', wantsReply: false, busy: false, buckets, ...flags } as const;
    this.sync.onDigest(at('ann'), digest, this.nowMs);
    return this.parts.sent();
  }
}

const digestOf = (...members: string[]) => new SwimParts(members).table.digestWith(OWN);

t.test('a packet is filled with queued updates up to its size limit', async (t) => {
  const fullBytes = swimPacketBytes(
    packet('me', [ACK, ...updatesOf('m1', 'm2').map(updateMessage)]),
  );
  for (const [bytesMax, want] of [
    [fullBytes, 'ann: ack 4, m2 alive 0, m1 alive 0'],
    [fullBytes - 1, 'ann: ack 4, m2 alive 0'],
  ] as const) {
    const parts = new SwimParts([], bytesMax);
    for (const one of updatesOf('m0', 'm1', 'm2')) parts.queue.put(one);
    parts.out.send(at('ann'), [ACK]);
    t.strictSame(parts.sent(), [want]);
  }
});

t.test('copies of a packet count as one transmission, and bare packets as none', async (t) => {
  const parts = new SwimParts();
  parts.queue.put(update('bob dead 0'));
  parts.out.sendBare(at('ann'), [ACK]);
  parts.out.sendCopies([at('nat'), streamRoute(id('ann'))], []);
  t.strictSame(parts.sent(), ['ann: ack 4', 'nat: bob dead 0', 'stream to ann: bob dead 0']);
  parts.out.send(at('ann'), []);
  t.strictSame(parts.sent(), [], 'an empty packet is not sent');
});

t.test('a list of updates is split into a limited number of full packets', async (t) => {
  const pairBytes = bytesFor('m0', 'm1');
  for (const [count, bytesMax, packetsMax, want] of [
    [0, pairBytes, 9, []],
    [2, pairBytes, 9, [2]],
    [2, pairBytes - 1, 9, [1, 1]],
    [5, pairBytes, 3, [2, 2, 1]],
    [5, pairBytes, 2, [2, 2]],
  ] as const) {
    const { out } = new SwimParts([], bytesMax);
    const packets = out.sendUpdates(at('ann'), updatesOf(...namesOf(count)), packetsMax);
    const sizes = out.take().sends.map(({ packet }) => packet.messages.length);
    t.strictSame([packets, sizes], [want.length, want], `${count} updates in ${bytesMax} bytes`);
  }
});

t.test('an unanswered sync is repeated with backoff, and then given up', async (t) => {
  const bench = new SyncBench([]);
  t.strictSame(bench.start('ann'), ['ann: me alive 0, digest request']);
  t.strictSame(timesOf(bench.until(8249)), [250, 500, 750, 1250, 2250, 4250]);
  t.strictSame(bench.start('ann'), [], 'it is still active');
  t.strictSame(bench.until(8250), []);
  t.equal(bench.start('ann').length, 1);
});

t.test('repetitions are spread by a quarter of their interval', async (t) => {
  const bench = new SyncBench([], { syncRetryMs: 1000 });
  bench.parts.prng.fraction = 0;
  bench.start('ann');
  bench.parts.prng.fraction = 0.75;
  t.strictSame(timesOf(bench.until(2000)), [750, 750 + 1125]);
});

t.test('concurrent syncs are limited, and kept apart by their route', async (t) => {
  const { sync } = new SyncBench([], { syncsMax: 4 });
  const routes = [at('ann'), { ...at('ann'), port: 1 }, ...[id('ann'), id('bob')].map(streamRoute)];
  for (const [i, route] of [...routes, at('cat')].entries()) sync.start(route, i % 2 === 0, 0);
  t.has(sync.stats, { exchanges: 4, exchangesRefused: 1 });
  t.strictSame(
    [...routes, at('cat')].map((route) => sync.isJoining(route)),
    [true, false, true, false, false],
  );
});

t.test('an equal digest ends a sync, and is answered without updates', async (t) => {
  const bench = new SyncBench(['ann']);
  bench.start('ann');
  t.strictSame(bench.digest(digestOf('ann')), []);
  t.strictSame(bench.until(10_000), []);
  t.strictSame(bench.digest(digestOf('ann'), { wantsReply: true }), ['ann: digest reply']);
  t.has(bench.sync.stats, { digestsEqual: 2, digestsDifferent: 0 });
});

t.test('a different digest is answered with the updates of the differing buckets', async (t) => {
  const bench = new SyncBench(['ann', 'bob dead 0', 'ed']);
  bench.nowMs = 5000;
  bench.start('ann');
  t.strictSame(bench.digest(digestOf('ann', 'bob', 'ed')), ['ann: bob dead 0 age 5']);
  t.strictSame(
    bench.digest(ALL_DIFFERENT, { wantsReply: true }),
    ['ann: me alive 0, ed alive 0, ann alive 0, bob dead 0 age 5', 'ann: digest reply'],
    'starts at a random member',
  );
  t.strictSame(timesOf(bench.until(5250)), [5250], 'the sync continues');
  t.has(bench.sync.stats, { digestsEqual: 0, digestsDifferent: 2 });
  t.strictSame(new SyncBench([]).digest(ALL_DIFFERENT), ['ann: me alive 0']);
});

t.test('packets of updates are limited for each digest and for each second', async (t) => {
  const limits = { syncPacketsMax: 3, syncPacketsPerSecondMax: 4 };
  const bench = new SyncBench(namesOf(9), limits, bytesFor('m0'));
  const replyAt = (nowMs: number, buckets: readonly number[] = ALL_DIFFERENT) => {
    bench.nowMs = nowMs;
    const sent = bench.digest(buckets, { wantsReply: true });
    return sent.at(-1) === 'ann: digest reply busy' ? 'busy' : sent.length - 1;
  };
  t.strictSame([replyAt(0), replyAt(0), replyAt(0)], [3, 1, 'busy']);
  t.equal(replyAt(0, digestOf(...namesOf(9))), 0, 'an equal digest needs no packets');
  t.strictSame([replyAt(125), replyAt(250), replyAt(875)], ['busy', 1, 2]);
  t.strictSame([replyAt(60_000), replyAt(60_000)], [3, 1], 'the burst is bounded');
  t.equal(bench.sync.stats.exchangesBusy, 2);
});

t.test('a busy member is asked again after a delay that grows with the group', async (t) => {
  const bench = new SyncBench(namesOf(9));
  bench.digest(ALL_DIFFERENT, { busy: true });
  t.equal(bench.sync.nextDeadlineMs(), Number.POSITIVE_INFINITY, 'there is no sync to delay');
  bench.start('ann');
  bench.until(100);
  bench.digest(ALL_DIFFERENT);
  t.equal(bench.sync.nextDeadlineMs(), 250);
  bench.digest(ALL_DIFFERENT, { busy: true });
  t.equal(bench.sync.nextDeadlineMs(), 100 + 250 + (10 * 20) / 2);
});

t.test('a move is forwarded to the members that its broadcast may miss', async (t) => {
  const parts = new SwimParts(['ann', 'direct', 'metered', 'hidden', 'gone dead 0']);
  parts.table.metered = new Set(['ann', 'metered', 'gone']);
  parts.makeIndirect('hidden');
  parts.get('hidden').reachability.onPacket(at('nat'));
  const move = 'ann alive 1 at elsewhere';
  const forward = () => {
    forwardMove(update(move), parts.table, parts.out, parts.prng);
    return parts.sent();
  };
  const routes = ['metered', 'stream to metered', 'nat', 'stream to hidden'];
  t.strictSame(
    forward(),
    routes.map((route) => `${route}: ${move}`),
  );
  for (const name of namesOf(11)) parts.set(name);
  t.equal(forward().length, 4, 'more than half of 15 members forward it');
  parts.set('another');
  t.strictSame(forward(), []);
});

t.test('a sender that misses an active member at an old address is told the new one', async (t) => {
  const parts = new SwimParts(['ann', 'bob dead 0']);
  for (const [name, missedAt, want] of [
    ['ann', 'old', ['cat: ann alive 0']],
    ['ann', 'ann', []],
    ['bob', 'old', []],
    ['unknown', 'old', []],
  ] as const) {
    correctEndpoint(parts.table.get(id(name)), at(missedAt), at('cat'), parts.out, 0);
    t.strictSame(parts.sent(), want, `${name} at ${missedAt}`);
  }
});

t.test('missed moves are requested from two live members that UDP reaches', async (t) => {
  const { parts, sync } = new SyncBench(['bob suspect 0', 'cat', 'ann', 'ed', 'flo', 'gus dead 0']);
  parts.makeIndirect('cat');
  requestMoves(parts.table, sync, parts.prng);
  t.strictSame(parts.sent(), ['ann: me alive 0, digest request', 'ed: me alive 0, digest request']);
});
