import t from 'tap';
import { PROFILES } from '../../../src/gossip/core/config.ts';
import {
  Awareness,
  Suspicion,
  suspicionMs,
  suspicionMsMin,
} from '../../../src/gossip/core/lifeguard.ts';
import type { MemberId } from '../../../src/gossip/wire/update.ts';

const lan = PROFILES.lan;

t.test('the minimum suspicion timeout grows with the logarithm of the group size', async (t) => {
  const cases = [
    [1, 4_000],
    [10, 4_000],
    [100, 8_000],
    [1_000, 12_000],
  ] as const;
  for (const [members, want] of cases) {
    t.equal(Math.round(suspicionMsMin(lan, members)), want, `${members} members`);
  }
});

t.test('confirmations shorten a suspicion, the first one most', async (t) => {
  // The values follow memberlist's formula: max - log(c + 1) / log(k + 1) * (max - min).
  const cases = [
    [0, 3, 30_000],
    [1, 3, 16_000],
    [2, 3, 7_810],
    [3, 3, 2_000],
    [4, 3, 2_000],
    [0, 0, 2_000],
    [5, 0, 2_000],
  ] as const;
  for (const [confirmations, wanted, want] of cases) {
    t.equal(
      suspicionMs(confirmations, wanted, 2_000, 30_000),
      want,
      `${confirmations} of ${wanted}`,
    );
  }
});

t.test('a suspect is pinged once more before it is declared dead', async (t) => {
  const suspicion = new Suspicion(lan, 1, 1_000);
  t.equal(
    suspicion.deadlineMs(),
    1_000 + 4_000 - 500,
    'the minimum, as the group is too small for confirmations',
  );
  suspicion.lastPingSent(4_500);
  t.equal(suspicion.deadlineMs(), 5_000);

  const late = new Suspicion(lan, 1, 1_000);
  late.lastPingSent(9_000);
  t.equal(late.deadlineMs(), 9_500, 'a late ping extends the deadline');
});

t.test('two reporters confirm an exit, or one in a group of two', async (t) => {
  const b = new Suspicion(lan, 9, 0);
  t.ok(b.confirm('x' as MemberId, true));
  t.notOk(b.confirm('x' as MemberId, true), 'the same reporter does not count twice');
  t.notOk(b.isExitConfirmed);
  t.equal(b.reporter, 'x');
  t.ok(b.confirm('y' as MemberId, true));
  t.ok(b.isExitConfirmed);
  b.capAt(300);
  t.equal(b.deadlineMs(), 300, 'no last ping after a confirmed exit');

  const pair = new Suspicion(lan, 1, 0);
  pair.confirm('x' as MemberId, true);
  t.ok(pair.isExitConfirmed);
});

t.test('accepts only the expected number of confirmations', async (t) => {
  const suspicion = new Suspicion(lan, 99, 0);
  const news = ['a', 'b', 'c', 'd', 'e'].map((id) => suspicion.confirm(id as MemberId, false));
  t.strictSame(news, [true, true, true, false, false]);
  t.equal(Math.round(suspicion.deadlineMs()), 8_000 - 500);
});

t.test('a pause of this process extends the suspicion', async (t) => {
  const suspicion = new Suspicion(lan, 1, 0);
  suspicion.capAt(2_000);
  suspicion.lastPingSent(100);
  suspicion.postpone(10_000);
  t.equal(suspicion.deadlineMs(), 12_000);
});

t.test('the local health score is bounded and scales timeouts', async (t) => {
  const awareness = new Awareness(8);
  awareness.change(-3);
  t.equal(awareness.scale(500), 500);
  awareness.change(3);
  t.equal(awareness.scale(500), 2_000);
  awareness.change(99);
  t.equal(awareness.score, 8);
});

t.test('profiles override single settings of the LAN profile', async (t) => {
  t.equal(PROFILES.wan.probeIntervalMs, 5_000);
  t.equal(PROFILES.wan.membersMax, lan.membersMax);
  t.equal(PROFILES.local.probeTimeoutMs, 200);
  t.equal(PROFILES.local.probeIntervalMs, lan.probeIntervalMs);
});

t.test('a single expected confirmation shortens a suspicion from its maximum', async (t) => {
  t.strictSame(
    [0, 1].map((count) => suspicionMs(count, 1, 2_000, 30_000)),
    [30_000, 2_000],
  );
});

t.test('a pause of this process also delays the last pings of a suspicion', async (t) => {
  const [unpinged, pinged, silent] = [0, 1, 2].map(() => new Suspicion(lan, 1, 0));
  pinged!.lastPingSent(9_000);
  silent!.markSilent(100, 1_000);
  const deadlines = [unpinged!, pinged!, silent!].map((suspicion) => {
    suspicion.postpone(10_000);
    return suspicion.deadlineMs();
  });
  t.strictSame(deadlines, [13_500, 19_500, 11_000]);
});
