/** Imports between the directories of `src` point one way. test/tidy.test.ts has the rules inside them. */
import { globSync, readFileSync } from 'node:fs';
import { join, posix } from 'node:path';
import t from 'tap';
import { packageRoot } from '../src/base/io/package-root.ts';

/** The files at the top of `src`, which are the composition roots. */
const ROOTS = '.';

/** Lowest first. A directory imports only itself and lower ones; this includes types and dynamic imports. */
const ORDER = [
  ...['base', 'model', 'dataplane', 'gossip', 'control', 'runtime', 'api'],
  ...['cli', 'data-process', 'agent', 'faults', 'health', 'features'],
  ...['setup', 'lab', 'gameday', 'bench', ROOTS],
];

/**
 * These hold small parts of many directories, and so have no place of their own. Importing one of their files counts as
 * importing everything that the file imports.
 */
const TRANSPARENT = ['migrate', 'previous'];

type Imports = ReadonlyMap<string, readonly string[]>;

const directoryOf = (path: string): string => (path.includes('/') ? path.split('/')[0]! : ROOTS);
const isTransparent = (path: string): boolean => TRANSPARENT.includes(directoryOf(path));

/** Paths are relative to `src`. */
function listImports(path: string, text: string): string[] {
  const specifiers = text.matchAll(/\b(?:from |import[ (]|declare module )'(\.[^']*)'/g);
  return Array.from(specifiers, ([, specifier]) => posix.join(posix.dirname(path), specifier!));
}

function findUpwardImports(imports: Imports): string[] {
  const rankOf = (path: string) => ORDER.indexOf(directoryOf(path));
  return [...imports].flatMap(([path, direct]) => {
    if (isTransparent(path)) return [];
    const reached = new Set(direct);
    for (const target of reached)
      if (isTransparent(target)) for (const next of imports.get(target) ?? []) reached.add(next);
    return [...reached]
      .filter((target) => rankOf(target) > rankOf(path))
      .map((target) => `${path} imports ${target}`);
  });
}

const source = join(packageRoot(), 'src');
const imports: Imports = new Map(
  globSync('**/*.{ts,tsx}', { cwd: source }).map((path) => [
    path,
    listImports(path, readFileSync(join(source, path), 'utf8')),
  ]),
);

t.test('every directory has its place, and the architecture page has the same order', async (t) => {
  t.strictSame(
    [...new Set(imports.keys().map(directoryOf))].sort(),
    [...ORDER, ...TRANSPARENT].sort(),
  );
  const page = readFileSync(join(packageRoot(), 'ARCHITECTURE.md'), 'utf8');
  const [, layout = ''] = page.split(/^## /m);
  const rows = Array.from(layout.matchAll(/^\| \[?`([a-z-]+)`/gm), ([, name]) => name);
  t.strictSame(rows, [...ORDER.filter((name) => name !== ROOTS), ...TRANSPARENT]);
});

t.test('a directory imports only lower ones', async (t) => {
  t.strictSame(findUpwardImports(imports), []);
});

t.test('every form of an upward import is found', async (t) => {
  const find = (files: Readonly<Record<string, string>>) =>
    findUpwardImports(
      new Map(Object.entries(files).map(([path, text]) => [path, listImports(path, text)])),
    );
  // The test loader would rewrite a literal import, even inside a string.
  const importing = (path: string) => ['import', `'../${path}';`].join(' ');
  const target = "'../gameday/a.ts'";
  for (const text of [
    importing('gameday/a.ts'),
    `import type {\n  A,\n} from ${target};`,
    `export * from ${target};`,
    `const { a } = await import(${target});`,
    `declare module ${target} {}`,
  ]) {
    t.strictSame(find({ 'lab/b.ts': text }), ['lab/b.ts imports gameday/a.ts'], text);
    t.strictSame(find({ 'bench/b.ts': text }), [], text);
  }
  t.strictSame(find({ 'cli/b.ts': importing('commands.ts') }), ['cli/b.ts imports commands.ts']);
  t.strictSame(
    find({ 'model/b.ts': importing('migrate/c.ts'), 'migrate/c.ts': importing('agent/d.ts') }),
    ['model/b.ts imports agent/d.ts'],
  );
});
