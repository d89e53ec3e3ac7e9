import t from 'tap';
import { addSpan, hasRun, type RunSpan } from '../../src/model/run-spans.ts';
import { fc } from '../support/properties.ts';

t.test('spans stay few and sorted, and forget no due time', async (t) => {
  const anySpan = fc.tuple(fc.nat(10_000), fc.nat(50)).map(([at, ms]): RunSpan => [at, at + ms]);
  await fc.assert(
    fc.property(fc.array(anySpan, { maxLength: 60, size: 'max' }), (added) => {
      const spans = added.reduce<RunSpan[]>(addSpan, []);
      const isSorted = spans.every(([fromMs], i) => fromMs > (spans[i - 1]?.[1] ?? -1));
      return spans.length <= 16 && isSorted && added.flat().every((atMs) => hasRun(spans, atMs));
    }),
    { seed: 1 },
  );
  t.pass('for 100 series');
});

t.test('the gap of a short clock step outlasts those of long outages before it', async (t) => {
  const outages = Array.from({ length: 20 }, (_, day) => day * 86_400);
  const nowS = 20 * 86_400;
  const early = Array.from({ length: 20 }, (_, i) => nowS + 3_000 + 10 * i);
  const spans = [...outages, nowS, ...early].reduce<RunSpan[]>(
    (all, at) => addSpan(all, [at, at]),
    [],
  );
  t.notOk(hasRun(spans, nowS + 10));
});
