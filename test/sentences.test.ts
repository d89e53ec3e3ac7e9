/**
 * Facts travel as codes and fields, so that a better wording changes no behaviour. Only a few modules may read Shoal's own
 * sentences, where the store, a report or Docker's API has nothing but text.
 */
import { readdirSync, readFileSync } from 'node:fs';
import { relative } from 'node:path';
import { tokenizer } from 'acorn';
import { buildSync } from 'esbuild';
import t from 'tap';

const READERS = [
  'model/task-reasons.ts',
  'model/own-texts.ts',
  'cli/client/docker-refusal.ts',
  'migrate/update-verdicts.ts',
  'previous/task-logs.ts',
];

/** These files match the words of another program, which Shoal happens to write too. */
const FOREIGN: Readonly<Record<string, readonly string[]>> = {
  'cli/client/ssh-words.ts': ['key in'],
  'cli/local-engine.ts': ['no such image'],
  'cli/service/logs.ts': ['Error grabbing logs'],
  'features/backup/core/read-errors.ts': ['no such file or directory'],
  'features/backup/core/restic-script.ts': [
    'does not exist',
    'is not valid',
    'no space left',
    'no such file',
    'unable to',
  ],
  'features/backup/restic/check.ts': [
    'Bad Gateway',
    'does not exist',
    'does not match',
    'no such file',
    'timed out',
  ],
  'features/backup/restic/extract.ts': ['no space left'],
  'runtime/engine/io/engine-client.ts': ['client version', 'is too'],
  'runtime/engine/io/engine-runtime.ts': ['no such image'],
  'runtime/engine/io/pull-verdict.ts': ['no space left'],
  'features/classic/io/placer.ts': ['no such image'],
  'gameday/core/command-outcome.ts': ['not found', 'syntax error'],
  'migrate/host.ts': ['policy drop'],
  'runtime/host/io/denials.ts': ['permission denied'],
  'setup/package.ts': ['env node'],
  'setup/supply.ts': ['docker run'],
};

const SEARCHES = /^(?:includes|startsWith|endsWith|indexOf|lastIndexOf|split|replace|replaceAll)$/;

interface Token {
  readonly type: { readonly label: string };
  readonly value?: unknown;
}

interface Source {
  readonly path: string;
  readonly tokens: readonly Token[];
}

function tokenize(path: string, code: string): Source {
  const tokens = [...tokenizer(code, { ecmaVersion: 'latest', sourceType: 'module' })];
  return { path, tokens: tokens as unknown as Token[] };
}

const isText = (token?: Token) => ['string', 'template'].includes(token?.type.label ?? '');

/** Returns the runs of two or more words. */
const phrasesIn = (text: string) =>
  text.match(/[A-Za-z][A-Za-z']+(?:[,.:]? [A-Za-z][A-Za-z']*)+/g) ?? [];

/** Returns whether the text or constant at this place is the argument of a search, or one of a list that is searched for. */
function isSought(tokens: readonly Token[], at: number): boolean {
  const label = (offset: number) => tokens[at + offset]?.type.label;
  const start = label(-1) === '`' ? -1 : 0;
  if (label(start - 1) === '(') return SEARCHES.test(String(tokens[at + start - 2]?.value));
  let end = 1;
  while (label(end) === ',' && label(end + 1) === 'string') end += 2;
  return label(end) === ']' && ['some', 'find'].includes(String(tokens[at + end + 2]?.value));
}

const isCompared = (tokens: readonly Token[], at: number) =>
  tokens[at - 1]?.type.label === '==/!=/===/!==' &&
  /^(?:message|error|reason|note|problem|text)$/i.test(String(tokens[at - 2]?.value));

/** Returns `path: phrase` for each phrase that one place matches and another one writes. */
function findMatchedPhrases(sources: readonly Source[]): string[] {
  const constants = new Map<unknown, string>();
  for (const { tokens } of sources)
    for (const [at, token] of tokens.entries())
      if (isText(token) && tokens[at - 1]?.type.label === '=')
        if (/^[A-Z_]+$/.test(String(tokens[at - 2]?.value)))
          constants.set(tokens[at - 2]?.value, String(token.value));
  const written: string[] = [];
  const matched: (readonly [path: string, phrase: string])[] = [];
  for (const { path, tokens } of sources)
    for (const [at, token] of tokens.entries()) {
      const match = (text = '') => {
        if (!READERS.includes(path))
          for (const phrase of phrasesIn(text)) matched.push([path, phrase]);
      };
      if (token.type.label === 'regexp')
        match(
          (token.value as { pattern: string }).pattern.replace(/\\[a-zA-Z]|\\/g, (escaped) =>
            escaped.length > 1 ? '|' : '',
          ),
        );
      else if (!isText(token)) {
        if (constants.has(token.value) && isSought(tokens, at)) match(constants.get(token.value));
      } else if (isSought(tokens, at) || isCompared(tokens, at)) match(String(token.value));
      else written.push(String(token.value));
    }
  const all = written.join('\n');
  const own = matched.filter(([, phrase]) => all.includes(phrase));
  return [...new Set(own.map(([path, phrase]) => `${path}: ${phrase}`))].sort();
}

const texts = readdirSync('src', { encoding: 'utf8', recursive: true })
  .filter((path) => path.endsWith('.ts'))
  .map((path) => ({ path, text: readFileSync(`src/${path}`, 'utf8') }));

function tokenizeAll(): Source[] {
  const entryPoints = texts.map(({ path }) => `src/${path}`);
  const { outputFiles } = buildSync({ entryPoints, outdir: 'src', charset: 'utf8', write: false });
  return outputFiles.map(({ path, text }) =>
    tokenize(relative('src', path).replace(/js$/, 'ts'), text),
  );
}

t.setTimeout(120_000);

t.test('the search finds each way to match a sentence', async (t) => {
  const writer = tokenize(
    'w.ts',
    `export const WORDS = 'is taken'; fail(\`port is taken by \${x}\`);`,
  );
  const find = (text: string, path = 'r.ts') => findMatchedPhrases([writer, tokenize(path, text)]);
  for (const text of [
    "error.includes('is taken')",
    'error.startsWith(WORDS)',
    'error.split(`is taken`)',
    'found = /^\\w+is taken(?:x|y)/.test(error)',
    "['is taken', 'x'].some((words) => error.includes(words))",
    "if (error.message === 'is taken') retry()",
  ])
    t.strictSame(find(text), ['r.ts: is taken'], text);
  t.strictSame(find("stderr.includes('Connection refused')"), []);
  t.strictSame(find("error.includes('is taken')", READERS[0]), []);
});

t.test('no other module matches a phrase that Shoal writes', async (t) => {
  const foreign = Object.entries(FOREIGN).flatMap(([path, phrases]) =>
    phrases.map((phrase) => `${path}: ${phrase}`),
  );
  t.strictSame(findMatchedPhrases(tokenizeAll()), foreign.sort());
});

t.test('no other module reads a sentence by a template', async (t) => {
  const readers = texts.filter(({ text }) => /\b(?:read|contains)Sentence\b/.test(text));
  t.strictSame(
    readers.map(({ path }) => path).filter((path) => !READERS.includes(path)),
    ['base/sentence.ts'],
  );
});
