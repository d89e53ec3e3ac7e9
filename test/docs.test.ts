import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { type Command, CommanderError } from 'commander';
import t from 'tap';
import { packageRoot } from '../src/base/io/package-root.ts';
import { makeProgram } from '../src/commands.ts';

const root = packageRoot();
const read = (path: string) => readFileSync(join(root, path), 'utf8');
const homes = [
  ...readdirSync(join(root, 'src/features'), { withFileTypes: true })
    .filter((entry) => entry.isDirectory())
    .map(({ name }) => `features/${name}`),
  ...[
    'bench',
    'cli',
    'data-process/guests',
    'faults',
    'gameday',
    'health',
    'health/metrics',
    'health/page',
    'lab',
    'migrate',
    'previous',
    'setup',
    'setup/import',
  ],
].map((name) => join('src', name));
const planes = ['dataplane', 'gossip', 'control', 'runtime', 'api'].map((name) =>
  join('src', name),
);
const pages = ['.', 'bench', 'docs', 'docs/adr', 'docs/internals', 'docs/reference', ...homes]
  .concat(planes)
  .flatMap((folder) => readdirSync(join(root, folder)).map((name) => join(folder, name)))
  .filter((path) => path.endsWith('.md'))
  .map((path) => {
    const text = read(path);
    const parts = text.split(/^```.*$/m);
    const prose = parts.filter((_, i) => i % 2 === 0).join('');
    return {
      path,
      text,
      prose,
      blocks: parts.filter((_, i) => i % 2 === 1),
      spans: Array.from(prose.matchAll(/`([^`\n]+)`/g), ([, span = '']) => span),
    };
  });

/** Returns the anchors that GitHub gives to the headings. */
const listAnchors = (prose: string) =>
  Array.from(prose.matchAll(/^#+ (.*)$/gm), ([, title = '']) =>
    title
      .toLowerCase()
      .replace(/[^\w -]/g, '')
      .replaceAll(' ', '-'),
  );

t.test('links lead to files and headings that exist', async (t) => {
  const broken = pages.flatMap(({ path, prose }) =>
    Array.from(prose.matchAll(/\]\(([^#:)]*)(?:#([^)]+))?\)/g))
      .filter(([, file, anchor]) => {
        const target = file ? join(dirname(path), file) : path;
        if (anchor === undefined) return !existsSync(join(root, target));
        return !listAnchors(pages.find((page) => page.path === target)?.prose ?? '').includes(
          anchor,
        );
      })
      .map(([link]) => `${path}: ${link}`),
  );
  t.strictSame(broken, []);
  t.strictSame(listAnchors("## Find `it`: the host's way\nText"), ['find-it-the-hosts-way']);
});

/** Returns the files to which a text in this folder links. */
const listTargets = (folder: string, text: string) =>
  Array.from(text.matchAll(/\]\(([^#:)]+)[#)]/g), ([, file = '']) => join(folder, file));
const manual = pages.filter(({ path }) => path.startsWith('docs/'));
const contents = read('docs/README.md');

t.test('the contents and the indexes list each page once', async (t) => {
  const listed = [
    'docs/README.md',
    ...listTargets('docs', contents).filter((path) => path.startsWith('docs/')),
    ...listTargets('docs/internals', read('docs/internals/README.md')).filter(
      (path) => path.startsWith('docs/') && path !== 'docs/README.md',
    ),
    ...listTargets('docs/adr', read('docs/adr/README.md')),
  ];
  t.strictSame(listed.sort(), manual.map(({ path }) => path).sort());
  t.strictSame(
    listTargets('docs', contents).filter((path) => /^docs\/(?:internals|adr)\//.test(path)),
    ['docs/internals/README.md'],
    "the contents leave the contributors' pages to their index",
  );
});

t.test("of the users' pages, only one speaks of older releases", async (t) => {
  const OLDER =
    /\b(?:[Rr]eleases?|Shoal|[Nn]odes? (?:of|before)|agents? of|older than) 0\.\d\b(?!\.| ?(?:s\b|%))|[Ff]eature level \d/;
  // The benchmarks compare with older releases, and the help of a command is quoted as it is.
  const exempt =
    /^docs\/(?:compatibility\.md|benchmarks\.md|reference\/commands\.md|adr\/|internals\/)/;
  const found = manual
    .filter(({ path }) => !exempt.test(path))
    .flatMap(({ path, text }) => OLDER.exec(text)?.map((words) => `${path}: ${words}`) ?? []);
  t.strictSame(found, []);
  t.match(read('docs/compatibility.md'), OLDER);
});

t.test('the pages that programs and packages name keep their places', async (t) => {
  // Released agents print the second in a remedy, and released alert rules name the first.
  const released = { 'docs/problems.md': '## Codes', 'docs/scale.md': 'create --ingress --subnet' };
  for (const [path, subject] of Object.entries(released)) t.match(read(path), subject, path);

  const named = ['src', 'packaging', 'scripts']
    .flatMap((folder) => readdirSync(join(root, folder), { recursive: true, withFileTypes: true }))
    .filter((entry) => entry.isFile())
    .flatMap((entry) => [
      ...readFileSync(join(entry.parentPath, entry.name), 'utf8').matchAll(
        /\b(docs\/[\w/-]+\.md)(?:#([\w-]+))?/g,
      ),
    ]);
  t.ok(named.length > 20, 'names are found');
  const broken = named.filter(([, path, anchor]) => {
    const page = pages.find((one) => one.path === path);
    return !page || (anchor !== undefined && !listAnchors(page.prose).includes(anchor));
  });
  t.strictSame(
    broken.map(([link]) => link),
    [],
  );
});

t.test('source files that the pages name exist', async (t) => {
  const files = ['src', 'test', 'bench', 'scripts'].flatMap((folder) =>
    readdirSync(join(root, folder), { recursive: true }).map((name) => `/${folder}/${name}`),
  );
  const named = pages.flatMap(({ path, spans }) =>
    spans
      .filter((span) => /^[\w/.-]+\.(?:tsx?|mjs|cc?|h)$/.test(span))
      .map((span) => ({ path, span })),
  );
  t.ok(named.length > 50, 'names are found');
  t.strictSame(
    named.filter(({ span }) => !files.some((file) => file.endsWith(`/${span}`))),
    [],
  );
});

t.test('no page has the markers of a merge conflict', async (t) => {
  for (const { path, text } of pages) t.notMatch(text, /^(<{7}|>{7}) /m, path);
});

/** Splits a line of the shell into the words of its commands. It knows quotes, comments, pipes and redirections. */
function splitCommands(line: string): string[][] {
  const commands: string[][] = [[]];
  for (const [word] of line.matchAll(/(?:"[^"]*"|'[^']*'|[^\s"'])+/g)) {
    if (word.startsWith('#')) break;
    if (/^(?:&&?|\|\|?|;|2?>.*|<)$/.test(word)) commands.push([]);
    else commands.at(-1)?.push(word.replace(/"([^"]*)"|'([^']*)'/g, '$1$2'));
  }
  return commands;
}

const LAUNCHER =
  /^(?:\w+=\S* |sudo )*(?:(?:bin\/|docker )?shoal|npm run (?:-s )?(lab|bench) --)(?= |$)/;

/** Returns the arguments of each call of `shoal` in a line, also of calls through npm and within `lab exec`. */
function findCalls(line: string): string[][] {
  const inCommand = (words: string[]): string[][] => {
    const [launcher, script] = LAUNCHER.exec(words.join(' ')) ?? [];
    if (launcher === undefined) return [];
    const args = [...(script ? [script] : []), ...words.slice(launcher.split(' ').length)];
    const inner = args.includes('--') ? inCommand(args.slice(args.indexOf('--') + 1)) : [];
    return [args, ...inner];
  };
  return splitCommands(line).flatMap(inCommand);
}

const PARSED = new Error('the command line is valid');
const program = (await makeProgram(['help', 'agent'])).hook('preAction', () => {
  throw PARSED;
});
const listCommands = (command: Command): Command[] => [
  command,
  ...command.commands.flatMap(listCommands),
];
const helpTexts = listCommands(program).map((command) => {
  let text = '';
  command.configureOutput({ writeOut: (part) => (text += part) }).outputHelp();
  command.configureOutput({ writeOut: () => {}, writeErr: () => {} });
  return { path: `${command.name()} --help`, text };
});

/** Parses the arguments with the real command tree, and stops before the command acts. */
async function findMistake(args: readonly string[]): Promise<CommanderError | undefined> {
  try {
    await program.parseAsync(args, { from: 'user' });
  } catch (error) {
    if (error instanceof CommanderError) return error.exitCode === 0 ? undefined : error;
    if (error !== PARSED) throw error;
  }
  return undefined;
}

/** @param tolerated Mistakes with these codes of commander do not count. */
async function listMistakes(
  lines: readonly { path: string; line: string }[],
  tolerated: readonly string[] = [],
): Promise<string[]> {
  const mistakes: string[] = [];
  for (const { path, line } of lines)
    for (const args of findCalls(line)) {
      const mistake = await findMistake(args);
      if (mistake !== undefined && !tolerated.includes(mistake.code.replace('commander.', '')))
        mistakes.push(`${path}: shoal ${args.join(' ')}: ${mistake.message}`);
    }
  return mistakes;
}

const splitLines = (path: string, text: string) =>
  text
    .replaceAll('\\\n', '')
    .split('\n')
    .map((line) => ({ path, line: line.replace(/^[$#] /, '') }));

t.test('every shoal command in a code block is a valid command line', async (t) => {
  const lines = pages.flatMap(({ path, blocks }) => splitLines(path, blocks.join('')));
  t.ok(lines.flatMap(({ line }) => findCalls(line)).length > 50, 'commands are found');
  t.strictSame(await listMistakes(lines), []);
});

t.test('every example of a help text is a valid command line', async (t) => {
  const lines = helpTexts.flatMap(({ path, text }) =>
    splitLines(path, text.split(/^Examples?:$/m)[1] ?? ''),
  );
  t.ok(lines.flatMap(({ line }) => findCalls(line)).length > 80, 'commands are found');
  t.strictSame(await listMistakes(lines), []);
});

t.test('commands and flags that sentences name exist', async (t) => {
  // The texts that begin with "shoal" in wal-format.md are part of the format.
  const lines = pages
    .filter(({ path }) => path !== 'docs/internals/wal-format.md')
    .flatMap(({ path, spans }) => spans.map((span) => ({ path, line: span.replace(/ …$/, '') })));
  // A sentence may name a command or a flag without its arguments.
  const incomplete = [
    'help',
    'missingArgument',
    'optionMissingArgument',
    'missingMandatoryOptionValue',
  ];
  t.strictSame(await listMistakes(lines, incomplete), []);
});

t.test('wrong command lines are noticed', async (t) => {
  for (const line of [
    'shoal stack nope',
    'bin/shoal stack ls --nope',
    'shoal snapshot save',
    'shoal certificate',
    'shoal reload surplus',
    'true && A=b shoal host show -x | cat',
    'npm run bench -- nope',
    'npm run -s lab -- exec node1 -- bin/shoal nope',
  ])
    t.equal((await listMistakes([{ path: 'example', line }])).length, 1, line);
  t.strictSame(findCalls(`shoal fault add "a b|c" --for='1m' > x # shoal nope`), [
    ['fault', 'add', 'a b|c', '--for=1m'],
  ]);
});

t.test('npm scripts that the pages name exist', async (t) => {
  const { scripts } = JSON.parse(read('package.json'));
  for (const { path, text } of pages)
    for (const [, name = ''] of text.matchAll(/npm run (?:-s )?([a-z:]+)/g))
      t.ok(name in scripts, `${path}: npm run ${name}`);
});
