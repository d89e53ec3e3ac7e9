import t from 'tap';
import { parseTimeMs } from '../../../src/api/io/time-parameter.ts';

t.test('parses dates, local without a time zone', async (t) => {
  t.equal(parseTimeMs('2026-01-31T15:04:05.5Z', 0), Date.UTC(2026, 0, 31, 15, 4, 5, 500));
  t.equal(parseTimeMs('2026-01-31T15:04+02:00', 0), Date.UTC(2026, 0, 31, 13, 4));
  t.equal(parseTimeMs('2026-01-31T15', 0), new Date(2026, 0, 31, 15).getTime());
  t.equal(parseTimeMs('2026-01-31', 0), new Date(2026, 0, 31).getTime());
  for (const wrong of ['2026-13-01', '2026-01-31 15:04', '2026-01'])
    t.equal(parseTimeMs(wrong, 0), undefined);
});

t.test('parses seconds since the epoch and durations before now', async (t) => {
  t.equal(parseTimeMs('1795190765', 0), 1_795_190_765_000);
  t.equal(parseTimeMs('1.5', 0), 1500);
  t.equal(parseTimeMs('1h30m', 10_000_000), 10_000_000 - 5_400_000);
  t.equal(parseTimeMs('250ms', 1000), 750);
  t.equal(parseTimeMs('yesterday', 0), undefined);
  t.equal(parseTimeMs('', 0), undefined);
});
