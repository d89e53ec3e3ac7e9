import t from 'tap';
import { PathTrend } from '../../../src/agent/swarm/path-trend.ts';
import { Path } from '../../../src/dataplane/paths/core/path.ts';
import { GrowthWatch } from '../../../src/health/problems/index.ts';

t.test('growth of a counter is shown for a minute, with its window', async (t) => {
  const watch = new GrowthWatch(0);
  t.equal(watch.update(0, 10_000), undefined);
  t.strictSame(watch.update(4, 20_000), { amount: 4, withinMs: 10_000 });
  t.strictSame(watch.update(5, 70_000), { amount: 5, withinMs: 60_000 });
  t.equal(watch.update(5, 131_000), undefined);
  t.equal(watch.update(0, 132_000), undefined);
});

t.test('a path is lossy from its second loss until answers rule chance out', async (t) => {
  const path = new Path({ id: 'a', publicKey: new Uint8Array(), address: '', isLive: true });
  const trend = new PathTrend();
  let nowMs = 0;
  const probe = (...losses: number[]) => {
    for (const lost of losses) {
      path.addLoss(lost);
      trend.add(path.loss, 1, ++nowMs);
    }
    return trend.lossySinceMs;
  };
  t.equal(probe(0, 0, 6, 0, 0), undefined, 'one pause');
  t.equal(probe(2), 6);
  t.equal(probe(1, 0, 2, 3, 0, 0, 1), 6);
  t.equal(probe(0, 0, 0, 0, 0, 0), undefined);
  t.ok(path.loss > 0.3, 'although the average is still high');
});

t.test('a path is slow beside its own usual round trip', async (t) => {
  const follow = (...rtts: number[]) => {
    const trend = new PathTrend();
    for (const [at, rttMs] of rtts.entries()) trend.add(0, rttMs, at * 50_000_000);
    return trend.slowSinceMs !== undefined;
  };
  const cases = [
    [0.3, 150],
    [600, 700],
    [1, 400, 2],
    [1, 400, 400, 400],
  ];
  t.strictSame(
    cases.map((rtts) => follow(...rtts)),
    [false, false, false, false],
  );
  t.strictSame([follow(0.3, 250), follow(150, 500), follow(1200)], [true, true, true]);
});
