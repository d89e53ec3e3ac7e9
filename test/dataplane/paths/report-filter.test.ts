import t from 'tap';
import { ReportFilter } from '../../../src/dataplane/paths/core/report-filter.ts';

const peer = { id: 'b' };
const WORKING = { peer, state: 'working', route: { kind: 'vxlan' }, rttMs: 1, loss: 0 };

t.test('drops only recent repetitions about a working path', async (t) => {
  for (const [first, second, atMs, passes] of [
    [{}, { rttMs: 1.5 }, 5000, false],
    [{}, {}, 60_000, true],
    [{}, { rttMs: 2.5 }, 1, true],
    [{ rttMs: undefined }, { rttMs: 0.2 }, 1, true],
    [{}, { loss: 0.01 }, 1, true],
    [{}, { mtuBytes: 1400 }, 1, true],
    [{}, { route: { kind: 'tcp' } }, 1, true],
    [{}, { peer: { ...peer } }, 1, true],
    [{ state: 'unreachable' }, { state: 'unreachable' }, 1, true],
  ] as const) {
    const filter = new ReportFilter();
    t.ok(filter.passes({ ...WORKING, ...first } as never, 0));
    t.equal(
      filter.passes({ ...WORKING, ...second } as never, atMs),
      passes,
      JSON.stringify(second),
    );
  }
});

t.test('repetitions do not grow with the number of peers', async (t) => {
  const filter = new ReportFilter();
  const reports = Array.from({ length: 60 }, (_, id) => ({ ...WORKING, peer: { id } }) as never);
  for (const report of reports) filter.passes(report, 0);
  t.equal(reports.filter((report, i) => filter.passes(report, 60_000 + 1000 * i)).length, 4);
});
