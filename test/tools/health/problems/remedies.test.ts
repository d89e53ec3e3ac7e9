/**
 * Each row of each table of problems is worded with many sets of sample fields, and each command in its remedy must be a
 * complete command line. A new row needs no entry here, unless a field of it chooses words of a command.
 */
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { CommanderError } from 'commander';
import t from 'tap';
import { packageRoot } from '../../../../src/base/io/package-root.js';
import { Prng } from '../../../../src/base/prng.js';
import { makeProgram } from '../../../../src/commands.js';
import { PROBLEM_TABLES } from '../../../../src/model/problem-texts.js';
import { CAUSES, DATA_WAITS, OBSTACLES, type Wording } from '../../../../src/model/task-reasons.js';
import { findCommands } from '../../../support/remedies.js';

/** A row gets this many sets of fields for each remedy that it turns out to have. */
const ROUNDS = 30;
const ROUNDS_MAX = 600;
const source = join(packageRoot(), 'src');
const files = readdirSync(source, { recursive: true, encoding: 'utf8' })
  .filter((name) => name.endsWith('.ts'))
  .map((name) => ({ name, text: readFileSync(join(source, name), 'utf8') }));
const withTables = files.filter(({ text }) => text.includes('defineProblems('));
for (const { name } of withTables) await import(`../../../../src/${name.replace(/ts$/, 'js')}`);

const errors = Object.values<Wording>({ ...CAUSES, ...DATA_WAITS }).flatMap(({ text, foreign }) =>
  [text?.replaceAll(/\{\w+\}/g, 'x'), foreign?.source.split('|')[0]].filter(Boolean),
);
const OPTIONAL = Symbol('any value');

/** The values of the fields that choose between wordings. Any other field is a sample that serves as every type. */
const CHOICES: Readonly<Record<string, readonly unknown[]>> = {
  error: errors,
  obstacles: [[], ...Object.keys(OBSTACLES).map((code) => [code])],
  kind: ['service', 'node', 'swarm', 'network'],
  scope: ['swarm', 'node'],
  role: ['manager', 'worker'],
  state: ['down', 'paused', 'complete', 'rejected', 'failed'],
  use: ['node', 'root', 'api', 'data', 'gossip', 'control'],
  reason: [
    'writer',
    'restoring',
    'unmounted',
    'unknown',
    'swapped',
    'superseded',
    'missing',
    'rateLimited',
  ],
  outcome: ['unreachable', 'no_task', 'denied', 'limited', 'blocked', 'silent'],
  protocol: ['tcp', 'udp'],
  mode: ['link', 'routed'],
  name: ['web', 'shoal-http'],
  keys: [['a', 'b']],
  listensOn: [[], [80]],
  onLoopback: [[], [80]],
  port: [OPTIONAL, 'tcp/80', 'udp/53'],
  ...Object.fromEntries(
    ['drop', 'wait', 'mismatch', 'stored', 'limit', 'limits', 'commands'].map((name) => [
      name,
      [OPTIONAL, undefined],
    ]),
  ),
};

/** Returns a value that is an object with every field, a list, a function, the number 1 and the word `1`. */
function makeSample(prng: Prng): unknown {
  const fields = new Map<string | symbol, unknown>();
  const choose = (key: string | symbol): unknown => {
    if (key === Symbol.toPrimitive || key === 'toString') return () => '1';
    if (key === 'length') return 1;
    if (key in Array.prototype && !Object.hasOwn(CHOICES, key)) {
      const list = [makeSample(prng)];
      return Reflect.get(list, key).bind?.(list);
    }
    if (typeof key === 'symbol') return undefined;
    if (/^(?:is|has|are)[A-Z]/.test(key)) return prng.chance(0.5);
    const values = (Object.hasOwn(CHOICES, key) && CHOICES[key]) || [OPTIONAL];
    const value = values.find((_, at) => prng.chance(1 / (values.length - at)));
    return value === OPTIONAL ? makeSample(prng) : value;
  };
  return new Proxy(() => {}, {
    apply: () => makeSample(prng),
    ownKeys: () => ['isPublic', 'scope', 'warnings', 'keys', 'margin'],
    getOwnPropertyDescriptor: () => ({ enumerable: true, configurable: true }),
    get(_, key) {
      if (!fields.has(key)) fields.set(key, choose(key));
      return fields.get(key);
    },
  });
}

/** A set of fields that a row cannot word does not have its type. */
function listRemedies(row: (fields: never) => { remedy: string }): string[] {
  const prng = new Prng(1);
  const remedies = new Set<string>();
  for (let round = 0; round < Math.min(ROUNDS * (remedies.size || 10), ROUNDS_MAX); round++)
    try {
      remedies.add(String(row(makeSample(prng) as never).remedy));
    } catch (error) {
      if (!(error instanceof TypeError || error instanceof RangeError)) throw error;
    }
  return [...remedies];
}

const PARSED = new Error('the command line is valid');
const tree = (await makeProgram(['help', 'agent'])).hook('preAction', () => {
  throw PARSED;
});

/** Parses a line with the real command tree, and stops before the command acts. */
async function findMistake(line: string): Promise<string | undefined> {
  const [program, ...args] = line.replace(/^sudo /, '').match(/"[^"]*"|\S+/g) ?? [];
  if (program !== 'shoal') return undefined;
  const error = await tree.parseAsync(args, { from: 'user' }).catch((error) => error);
  if (error === PARSED) return undefined;
  if (!(error instanceof CommanderError)) throw error;
  return `${line}: ${error.message}`;
}

async function listMistakes(remedies: readonly string[]): Promise<string[]> {
  const lines = new Set(
    remedies.flatMap(findCommands).map((line) => line.replace(/ --help$/, ' 1')),
  );
  const mistakes = [];
  for (const line of lines) mistakes.push((await findMistake(line)) ?? []);
  return mistakes.flat();
}

const rows = PROBLEM_TABLES.flatMap((table) =>
  Object.entries(table).map(([key, row]) => ({ key, remedies: row ? listRemedies(row) : [] })),
);

t.test('each command in the remedy of each row is a complete command line', async (t) => {
  t.ok(PROBLEM_TABLES.length >= withTables.length, 'all tables are loaded');
  const unworded = rows.filter(({ remedies }) => remedies.length === 0).map(({ key }) => key);
  t.strictSame(unworded, [], 'a row that no sample fits needs values in CHOICES');
  const remedies = rows.flatMap((row) => row.remedies);
  t.ok(new Set(remedies.flatMap(findCommands)).size > 80, 'commands are found');
  t.strictSame(await listMistakes(remedies), []);
});

t.test('a remedy names docker only where it means the engine', async (t) => {
  // On a host that `shoal node add` has set up, the docker CLI leads to the engine.
  const namesSwarm = (line: string) => /^docker (?:swarm|service|node|stack) /.test(line);
  const naming = rows.filter(({ remedies }) => remedies.flatMap(findCommands).some(namesSwarm));
  t.strictSame(
    naming.map(({ key }) => key),
    ['port_taken/agent'],
  );
});

t.test('commands and flags exist also in the branches that no sample takes', async (t) => {
  const texts = files
    .filter(
      (file) =>
        withTables.includes(file) || /diagnose\/(?:core|cli)\/(?:trace|doctor)/.test(file.name),
    )
    .map(({ text }) => text.replaceAll(/(?<=[ =:])\$\{(?!flags|kind)[\w.]+\}/g, '1'));
  const lines = texts.flatMap(findCommands).filter((line) => !/[$\n]/.test(line));
  t.ok(lines.length > 60, 'commands are found');
  const mistakes = await listMistakes(lines.map((line) => `'${line}'`));
  // Texts and constants may name a command without its arguments.
  t.strictSame(
    mistakes.filter((text) => !text.includes('missing required argument')),
    [],
  );
});

t.test('wrong commands are noticed', async (t) => {
  for (const line of [
    'shoal nope',
    'shoal capture',
    'shoal trace --published',
    'shoal node ls && shoal node rm',
  ])
    t.equal((await listMistakes([`the node's remedy: run '${line}'`])).length, 1, line);
});
