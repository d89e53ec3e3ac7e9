import t from 'tap';
import {
  booleanFilter,
  matchesAny,
  matchesLabels,
  matchesPattern,
  parseFilters,
} from '../../../src/api/core/filters.ts';
import { fc } from '../../support/properties.ts';
import { runs } from '../runs.ts';

const KNOWN = ['label', 'name', 'dangling'];

t.test('reads both forms of filters', async (t) => {
  for (const text of ['{"name":{"web":true,"db":true}}', '{"name":["web","db"]}']) {
    t.same([...parseFilters(text, KNOWN)], [['name', ['web', 'db']]]);
  }
  for (const text of [null, '', '{}', 'null', '{"name":{}}']) {
    t.equal(parseFilters(text, KNOWN).size, 0);
  }
});

t.test('refuses malformed filters', async (t) => {
  const cases = [
    ['{"nope":{"x":true}}', "invalid filter 'nope'"],
    ['{"name":"x"}', "invalid filter 'name'"],
    ['{"name":[1]}', "invalid filter 'name'"],
    ['{', 'invalid filter'],
    ['[]', 'invalid filter'],
    ['7', 'invalid filter'],
    [JSON.stringify({ name: Array.from({ length: 1001 }, String) }), "invalid filter 'name'"],
  ] as const;
  for (const [text, message] of cases) {
    t.throws(() => parseFilters(text, KNOWN), { message });
  }
});

t.test('matches any value, but all labels', async (t) => {
  const filters = parseFilters('{"name":["a","b"],"label":["x","y=1"]}', KNOWN);
  t.ok(matchesAny(filters, 'name', (value) => value === 'b'));
  t.notOk(matchesAny(filters, 'name', (value) => value === 'c'));
  t.ok(matchesAny(filters, 'absent', () => false));
  t.ok(matchesLabels(filters, 'label', { x: '', y: '1' }));
  t.notOk(matchesLabels(filters, 'label', { x: '', y: '2' }));
  t.notOk(matchesLabels(filters, 'label', { y: '1' }));
  t.notOk(matchesLabels(parseFilters('{"label":["toString"]}', KNOWN), 'label', {}));
});

t.test('reads boolean filters and refuses contradictions', async (t) => {
  const of = (text: string) => booleanFilter(parseFilters(text, KNOWN), 'dangling');
  t.equal(of('{}'), undefined);
  t.equal(of('{"dangling":["1"]}'), true);
  t.equal(of('{"dangling":["false"]}'), false);
  t.throws(() => of('{"dangling":["maybe"]}'), { message: "invalid filter 'dangling=[maybe]'" });
  t.throws(() => of('{"dangling":["true","false"]}'));
});

t.test('random text is parsed or refused', async () => {
  await fc.assert(
    fc.property(fc.oneof(fc.string(), fc.json()), (text) => {
      try {
        parseFilters(text, KNOWN);
      } catch (error) {
        if ((error as { code?: string }).code !== 'API_BAD_REQUEST') throw error;
      }
    }),
    { numRuns: runs(300) },
  );
});

t.test('takes names as regular expressions, as Docker does', async (t) => {
  const matches = (value: string, subject: string) =>
    matchesPattern(new Map([['name', [value]]]), 'name', subject);
  t.ok(matches('es', 'mesh'));
  t.ok(matches('^mesh$', 'mesh'));
  t.notOk(matches('^mesh$', 'mesh2'));
  t.ok(matches('^(mesh|front)$', 'front'));
  t.notOk(matches('Mesh', 'mesh'));
  t.notOk(matches('(', 'mesh'), 'not a regular expression');
  t.ok(matches('(m+)+$', 'm'.repeat(60)));
  t.notOk(matches('(m+)+x', 'm'.repeat(60)), 'no backtracking');
  t.throws(() => matches('(a|b)'.repeat(2_000), 'mesh'), /its patterns are too long/);
});
