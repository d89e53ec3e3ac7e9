import { readdirSync, readFileSync } from 'node:fs';
import t from 'tap';
import { stripTypes } from '../scripts/test-loader/strip.mjs';
import { exactly } from './support/exactly.ts';
import { findAmbiguousWords, findLoosePatterns } from './support/loose-patterns.ts';

const readSources = (directory: string) =>
  readdirSync(directory, { encoding: 'utf8', recursive: true })
    .filter((name) => name.endsWith('.ts'))
    .map((name) => `${directory}/${name}`)
    .map((path) => ({ path, text: readFileSync(path, 'utf8') }));

const ambiguous = findAmbiguousWords(readSources('src').map(({ text }) => text));

t.test('no assertion has a pattern that accepts wrong values', async (t) => {
  const files = readSources('test').filter(({ text }) =>
    /\.(?:match|has|throws|rejects)/.test(text),
  );
  const found: string[] = [];
  for (const { path, text } of files)
    for (const flaw of findLoosePatterns(await stripTypes(text), ambiguous))
      found.push(`${path}:${flaw}`);
  t.ok(files.length > 300, 'files are found');
  t.strictSame(found, []);
});

t.test('the check tells loose patterns from strict ones', async (t) => {
  for (const source of [
    't.match(x, [])',
    't.hasStrict(x, { a: [{ vips: [] }] })',
    't.has(x, { labels: y ? {} : z })',
    't.rejects(x, { detail: {} })',
    "t.match(x, { State: 'completed' })",
    't.match(x, /healthy/)',
    "t.match(x, exactly([{ state: 'reachable' }]))",
  ])
    t.equal(findLoosePatterns(source, ambiguous).length, 1, source);
  for (const source of [
    't.strictSame(x, { a: [], b: {} })',
    't.match(f([]), { a: exactly([]), b: Array, c: Object, d: g({}) })',
    "t.has(x, { State: 'completed' })",
    "t.match(x, [/^healthy$/, 'unhealthy'], 'healthy')",
  ])
    t.strictSame(findLoosePatterns(source, ambiguous), [], source);
});

t.test('exactly fixes the length, and matches the elements as patterns', async (t) => {
  t.match([], exactly([]));
  t.match([{ a: 1, b: 2 }], exactly([{ a: 1 }]));
  for (const wrong of [[1], {}, '', undefined]) t.notMatch({ wrong }, { wrong: exactly([]) });
  for (const wrong of [[], [{ a: 2 }], [{ a: 1 }, { a: 1 }]])
    t.notMatch(wrong, exactly([{ a: 1 }]));
});
