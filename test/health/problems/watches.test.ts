import t from 'tap';
import { PathTrend } from '../../../src/agent/swarm/path-trend.ts';
import { Path } from '../../../src/dataplane/paths/core/path.ts';
import { findProblems, GrowthWatch, readOlderStatus } from '../../../src/health/problems/index.ts';
import { fuzzRuns } from '../../support/fuzz.ts';
import { fc } from '../../support/properties.ts';
import { makeFacts } from './facts.ts';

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

t.test('the status of release 0.2 gives a report, and no answer throws', async (t) => {
  const path = { node: 'n1', state: 'direct', transport: 'vxlan', cause: 'none', loss: 0 };
  const status = {
    version: '0.2.0',
    managerReachable: true,
    warnings: ['the clock is wrong: set it'],
    paths: [path],
    ingress: {
      problems: [{ key: 'tcp/80', serviceName: 'web', message: 'it is in use' }],
      ports: [],
    },
  };
  const problemsOf = (json: unknown) =>
    findProblems(makeFacts({ 4: { answer: 'older', report: readOlderStatus(json) } })).problems;
  t.match(problemsOf(status), [
    { code: 'port_taken', object: { name: 'tcp/80' } },
    { code: 'node_warning', summary: 'node4: the clock is wrong: set it' },
  ]);
  const changed = (valid: object) =>
    fc.dictionary(fc.constantFrom(...Object.keys(valid)), fc.jsonValue(), { maxKeys: 2 });
  await fc.assert(
    fc.property(changed(status), changed(path), (top, inner) => {
      problemsOf({ ...status, paths: [{ ...path, ...inner }], ...top });
    }),
    { numRuns: fuzzRuns(300) },
  );
});
