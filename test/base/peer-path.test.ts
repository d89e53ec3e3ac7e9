import t from 'tap';
import { BackoffClock, judgePathChange, type PeerPath } from '../../src/base/peer-path.ts';

const routed = (source: string, hop: string): PeerPath => ({ kind: 'routed', source, hop });
const chosen = (localAddress: string): PeerPath => ({ kind: 'chosen', localAddress, device: 'x' });
const FIBRE = routed('own', 'fibre');

t.test('a connection is replaced only if its source is no longer the right one', async (t) => {
  const cases: [string, PeerPath, PeerPath, outboundAndInbound: string, isAssigned?: boolean][] = [
    ['another uplink', FIBRE, routed('new', 'lte'), 'replace replace'],
    ['a new lease', FIBRE, routed('new', 'fibre'), 'replace replace', false],
    ['a new temporary address', FIBRE, routed('new', 'fibre'), 'probe probe'],
    ['another gateway', FIBRE, routed('own', 'lte'), 'probe probe'],
    ['a secondary address', routed('main', 'fibre'), routed('new', 'lte'), 'probe probe'],
    ['no route', FIBRE, { kind: 'unrouted' }, 'keep keep', false],
    ['a chosen source', FIBRE, chosen('new'), 'replace replace'],
    ['its own source is chosen', FIBRE, chosen('own'), 'replace probe'],
    ['the choice is withdrawn', chosen('own'), FIBRE, 'replace probe'],
  ];
  for (const [name, before, after, expected, isAssigned = true] of cases) {
    const verdicts = (['outbound', 'inbound'] as const).map((direction) =>
      judgePathChange(before, after, { direction, address: 'own', isAssigned }),
    );
    t.equal(verdicts.join(' '), expected, name);
  }
});

t.test('only uninterrupted backoff without progress counts', async (t) => {
  const run = (...samples: [unanswered: number, ackedBytes: number][]) => {
    const clock = new BackoffClock();
    return samples
      .map(([unanswered, ackedBytes], atMs) => clock.observe({ unanswered, ackedBytes }, atMs))
      .at(-1);
  };
  t.equal(run([2, 0], [3, 0], [3, 0]), 2, 'a dead path');
  t.equal(run([2, 0], [3, 9], [2, 18]), 0, 'a lossy path');
  t.equal(run([1, 0], [1, 0], [1, 0]), 0, 'one lost window probe');
  t.equal(run([2, 0], [0, 0], [2, 0]), 0, 'two stalls of an idle connection');
});
