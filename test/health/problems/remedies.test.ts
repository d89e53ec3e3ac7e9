/**
 * Each row of each table of problems is worded with many sets of sample fields, and each command in its remedy must be a
 * complete command line. A row with a command also needs a case that follows it, or an entry in remedy-coverage.ts.
 */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { CommanderError } from 'commander';
import t from 'tap';
import { packageRoot } from '../../../src/base/io/package-root.ts';
import { makeProgram } from '../../../src/commands.ts';
import { PROBLEM_TABLES } from '../../../src/model/problem-texts.ts';
import * as coverage from '../../e2e/support/remedy-coverage.ts';
import { files, rows, withTables } from '../../support/problem-rows.ts';
import { findCommands, READS } from '../../support/remedies.ts';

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

t.test('each command in the remedy of each row is a complete command line', async (t) => {
  t.ok(PROBLEM_TABLES.length >= withTables.length, 'all tables are loaded');
  const unworded = rows.filter(({ remedies }) => remedies.length === 0).map(({ key }) => key);
  t.strictSame(unworded, [], 'a row that no sample fits needs values in CHOICES');
  const remedies = rows.flatMap((row) => row.remedies);
  t.ok(new Set(remedies.flatMap(findCommands)).size > 80, 'commands are found');
  t.strictSame(await listMistakes(remedies), []);
});

t.test('each row with a command is followed by a test, or listed with a reason', async (t) => {
  const { commandsByRow, DIAGNOSING, FOLLOWED, FOLLOWED_ELSEWHERE } = coverage;
  const keys = rows.map(({ key }) => key);
  const listed = [
    ...Object.keys(FOLLOWED_ELSEWHERE),
    ...DIAGNOSING,
    ...coverage.REPEATING,
    ...Object.values(coverage.NOT_FOLLOWED).flat(),
  ];
  const all = [...FOLLOWED, ...listed];
  const repeated = (list: string[]) => list.filter((key, at) => list.indexOf(key) !== at);
  t.strictSame(repeated(keys), [], 'a key names one row');
  t.strictSame(repeated(all), [], 'no row is accounted for twice');
  t.strictSame(
    [...commandsByRow.keys()].filter((key) => !all.includes(key)),
    [],
    'add a case to remedy-cases.ts, or list the row in remedy-coverage.ts',
  );
  t.strictSame(
    [
      ...listed.filter((key) => !commandsByRow.has(key)),
      ...[...FOLLOWED].filter((key) => !keys.includes(key)),
    ],
    [],
    'no entry is obsolete',
  );
  t.strictSame(
    DIAGNOSING.filter((key) => commandsByRow.get(key)?.some((line) => !READS.test(line))),
    [],
    'a row that only diagnoses has no command that changes something',
  );
  for (const file of new Set(Object.values(FOLLOWED_ELSEWHERE)))
    t.ok(existsSync(join(packageRoot(), file)), file);
  t.comment(coverage.describeCoverage());
});

t.test('no problem of a lab advises a command that a lab refuses', async (t) => {
  const isRefused = (line: string) =>
    /^(?:sudo )?shoal (?:node add|node upgrade|install|uninstall|shutdown)\b/.test(line);
  const advising = rows.filter(({ remedies }) => remedies.flatMap(findCommands).some(isRefused));
  // All agents of a lab run one release, and `checkRuntime` reports nothing there.
  t.strictSame(
    advising.map(({ key }) => key),
    [
      'runtime_unsupported',
      'upgrade_incomplete',
      'node_outdated',
      'node_outdated/manager',
      'node_outdated/workers',
    ],
  );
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
