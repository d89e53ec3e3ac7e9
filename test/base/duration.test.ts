import t from 'tap';
import { parseDurationMs, parseDurationNs } from '../../src/base/duration.ts';
import { fc } from '../support/properties.ts';

t.test('parses durations in the format of Go', async (t) => {
  const valid = {
    '0': 0,
    '3h': 10_800_000,
    '1m30s': 90_000,
    '1s1h': 3_601_000,
    '250ms': 250,
    '1.1s': 1100,
    '.5s': 500,
    '2.s': 2000,
    '300us': 0.3,
    '300µs': 0.3,
    '300μs': 0.3,
    '7ns': 0.000007,
  };
  for (const [text, want] of Object.entries(valid)) t.equal(parseDurationMs(text), want, text);
  for (const text of [
    '',
    '5',
    '00',
    's',
    '.s',
    '-1s',
    '1s ',
    ' 1s',
    '1 s',
    '1d',
    '1S',
    '1e3s',
    '1m30',
  ])
    t.equal(parseDurationMs(text), undefined, `'${text}'`);
});

t.test('a duration is the sum of its parts', async (t) => {
  const units = Object.entries({ ns: 1, us: 1e3, ms: 1e6, s: 1e9, m: 6e10, h: 36e11 });
  const parts = fc.array(fc.tuple(fc.nat(99), fc.constantFrom(...units)), { minLength: 1 });
  for (const list of await fc.sample(parts, { seed: 1, numRuns: 200 })) {
    const text = list.map(([count, [unit]]) => count + unit).join('');
    const wantNs = list.reduce((sum, [count, [, unitNs]]) => sum + count * unitNs, 0);
    t.equal(parseDurationNs(text), wantNs, text);
  }
});
