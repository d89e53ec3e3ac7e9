import t from 'tap';
import { PathWatch } from '../../src/faults/core/path-watch.ts';
import { PATH_LABELS, type PathStatus } from '../../src/model/path-status.ts';

const NAMES = new Map([...'abrs'].map((id) => [id, id.toUpperCase()]));
const DIRECT: PathStatus = {
  node: 'b',
  hostname: 'B',
  state: 'direct',
  transport: 'vxlan',
  mtuBytes: 1500,
  changedAt: '',
  cause: 'none',
  reason: '',
};
const RELAYED: PathStatus = { ...DIRECT, state: 'relayed', transport: 'relay', via: 'r' };

t.test('a path is degraded only if it is worse than in the baseline', async (t) => {
  const cases: [PathStatus, PathStatus, string?][] = [
    [DIRECT, DIRECT],
    [DIRECT, RELAYED, 'has a path to B that is still relayed through R'],
    [DIRECT, { ...DIRECT, transport: 'udp' }, 'has a path to B that is still hole-punched'],
    [DIRECT, { ...DIRECT, mtuBytes: 900 }, 'has a path MTU of 900 to B, down from 1500'],
    [RELAYED, { ...RELAYED, transport: 'tcp' }, 'has a path to B that is still tunnelled over TCP'],
    [RELAYED, { ...RELAYED, via: 's', mtuBytes: 1400 }],
    [RELAYED, DIRECT],
    [{ ...DIRECT, state: 'unknown' }, RELAYED],
  ];
  for (const [before, after, expected] of cases) {
    const watch = new PathWatch(NAMES, () => {});
    watch.update('a', [before]);
    watch.setBaseline();
    watch.update('a', [after]);
    t.equal(watch.findDegraded('a'), expected);
  }
});

t.test('each change of a path is one event', async (t) => {
  const events: string[] = [];
  const watch = new PathWatch(NAMES, (text) => events.push(text));
  for (const path of [
    DIRECT,
    RELAYED,
    RELAYED,
    { ...RELAYED, state: 'unreachable' as const },
    DIRECT,
  ])
    watch.update('a', [path]);
  t.same(
    events,
    ['relayed through R', 'down', 'direct'].map((text) => `the path from A to B is ${text}`),
  );
  const relayed = { [PATH_LABELS.relayed]: 'B via R' };
  t.same(
    [{}, { zone: 'x' }, relayed, relayed, {}].map(
      (labels) => watch.findChanged([{ id: 'a', labels }]).length,
    ),
    [0, 0, 1, 0, 1],
    'a node is asked only when its path labels change',
  );
});
