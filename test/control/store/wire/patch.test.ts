import assert from 'node:assert/strict';
import t from 'tap';
import { applyPatch, diff } from '../../../../src/control/store/wire/patch.ts';
import { fuzzRuns } from '../../../support/fuzz.ts';
import { fc } from '../../../support/properties.ts';

const viaJson = (value: unknown) => JSON.parse(JSON.stringify(value));

/** Few keys and values, so that two samples have much in common. Some look like the operations of a patch. */
const { value } = fc.letrec((tie) => ({
  value: fc.oneof(
    { maxDepth: 3 },
    fc.constantFrom(0, 1, '', 'keep', 'drop', 'run', true, null, undefined),
    fc.array(tie('value'), { maxLength: 4 }),
    fc
      .array(
        fc.tuple(fc.constantFrom('a', 'b', '1', '0', '__proto__', 'constructor'), tie('value')),
      )
      .map((entries) => Object.fromEntries(entries)),
  ),
}));

t.test('a patched value has the JSON text of the original', async (t) => {
  await fc.assert(
    fc.property(value, value, (a, b) => {
      const [before, after] = [{ a }, { a: b }];
      const patched = applyPatch(viaJson(before), viaJson(diff(before, after)), () =>
        assert.fail(),
      );
      assert.equal(JSON.stringify(patched), JSON.stringify(after));
    }),
    { numRuns: fuzzRuns(5_000) },
  );
  t.pass('held');
});

t.test('also if it shares parts with the old value', async (t) => {
  const picks = fc.array(
    fc.oneof(
      fc.nat(5),
      value.map((one) => [one]),
    ),
  );
  await fc.assert(
    fc.property(fc.array(value, { maxLength: 6 }), picks, (before, picked) => {
      const after = picked.map((pick) => (typeof pick === 'number' ? before[pick] : pick[0]));
      const patched = applyPatch(viaJson(before), viaJson(diff(before, after)), () =>
        assert.fail(),
      );
      assert.equal(JSON.stringify(patched), JSON.stringify(after));
    }),
    { numRuns: fuzzRuns(5_000) },
  );
  t.pass('held');
});

t.test('has only what changed', async (t) => {
  const [a, b, c] = [{ n: 1 }, { n: 2 }, { n: 3 }];
  t.strictSame(diff({ a, b, c }, { a: { n: 1 }, b: { n: 9 } }), { b: { n: 9 }, c: ['drop'] });
  t.strictSame(diff([a, b, c], [b, c, { n: 4 }]), ['list', ['run', 1, 2], { n: 4 }]);
  t.strictSame(diff({ a, b }, { b, a }), ['fields', { b: ['keep'], a: ['keep'] }]);
  t.strictSame(diff({}, { a }, new Map([[a, ['t', 'k']]])), { a: ['copy', 't', 'k'] });
});
