import { isDeepStrictEqual } from 'node:util';
import t from 'tap';
import { compareFields } from '../../src/base/compare-fields.ts';
import { fc } from '../support/properties.ts';

t.test('objects are equal if all fields are, except the ignored ones', async (t) => {
  const small = fc.integer({ min: 0, max: 1 });
  const object = fc.record(
    { number: small, optional: small, list: fc.array(small, { maxLength: 1 }), note: small },
    { requiredKeys: ['number', 'list', 'note'] },
  );
  const isSame = compareFields<{ number: number; optional?: number; list: number[]; note: number }>(
    {
      number: 'value',
      optional: 'value',
      list: isDeepStrictEqual,
      note: 'ignored',
    },
  );
  const seen = new Set();
  await fc.assert(
    fc.property(object, object, (a, b) => {
      const expected = isDeepStrictEqual({ ...a, note: 0 }, { ...b, note: 0 });
      seen.add(expected);
      return isSame(a, b) === expected && isSame(a, { ...a, list: [...a.list], note: 2 });
    }),
  );
  t.ok(seen.has(false));
});
