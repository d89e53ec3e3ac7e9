import { readdirSync, readFileSync } from 'node:fs';
import { tokenizer } from 'acorn';
import { analyse } from 'scslre';
import t from 'tap';

/** Almost every regular expression meets text from outside, so none may take more than linear time. */

/** Files that build a regular expression at run time, from constants. Users' patterns go to `base/pattern.ts`. */
const BUILDERS = [
  'agent/host/locations.js',
  'data-process/processes.js',
  'features/classic/io/route.js',
  'api/wire/attach-requests.js',
  'base/pattern.js',
  'dataplane/io/egress-bridge.js',
  'runtime/host/core/usage.js',
];

const sources = new Set(readdirSync('src', { encoding: 'utf8', recursive: true }));
const files = readdirSync('dist/src', { encoding: 'utf8', recursive: true })
  .filter((path) => path.endsWith('.js') && sources.has(path.replace(/\.js$/, '.ts')))
  .map((path) => {
    const text = readFileSync(`dist/src/${path}`, 'utf8');
    const tokens = [...tokenizer(text, { ecmaVersion: 'latest', sourceType: 'module' })];
    return { path, tokens: tokens as unknown as { type: { label: string }; value: unknown }[] };
  });

const isSlow = (source: string, flags: string) => analyse({ source, flags }).reports.length > 0;

t.test('the analysis finds quadratic and exponential expressions', async (t) => {
  for (const source of ['\\s*\\n\\s*', '0+$', '^(a+)+$', '^\\d+\\.?\\d*$'])
    t.ok(isSlow(source, ''), source);
});

t.test('no regular expression of the source backtracks more than linearly', async (t) => {
  const literals = files.flatMap(({ path, tokens }) =>
    tokens
      .filter(({ type }) => type.label === 'regexp')
      .map(({ value }) => ({ path, ...(value as { pattern: string; flags: string }) })),
  );
  t.ok(literals.length > 300, `${literals.length} expressions`);
  t.same(
    literals
      .filter(({ pattern, flags }) => isSlow(pattern, flags))
      .map(({ path, pattern, flags }) => `${path}: /${pattern}/${flags}`),
    [],
  );
});

t.test('only known files build regular expressions', async (t) => {
  const builds = ({ tokens }: (typeof files)[number]) =>
    tokens.some(({ value }, at) => value === 'RegExp' && tokens[at + 1]?.type.label === '(');
  t.same(
    files
      .filter(builds)
      .map(({ path }) => path)
      .filter((path) => !BUILDERS.includes(path)),
    [],
  );
});
