import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import type { Command } from 'commander';
import t from 'tap';
import { packageRoot } from '../src/base/io/package-root.js';
import { makeProgram } from '../src/cli/program.js';

const root = packageRoot();
const pages = ['.', 'bench', 'docs', 'docs/adr']
  .flatMap((folder) => readdirSync(join(root, folder)).map((name) => join(folder, name)))
  .filter((path) => path.endsWith('.md'))
  .map((path) => ({ path, text: readFileSync(join(root, path), 'utf8') }));

t.test('links lead to files that exist', async (t) => {
  for (const { path, text } of pages)
    for (const [, target = ''] of text.matchAll(/\]\(([^#:)]+)[#)]/g))
      t.ok(existsSync(join(root, dirname(path), target)), `${path}: ${target}`);
});

t.test('no page has the markers of a merge conflict', async (t) => {
  for (const { path, text } of pages) t.notMatch(text, /^(<{7}|>{7}) /m, path);
});

/** The first subcommand or long flag that does not exist. */
function unknownWord(command: Command, words: readonly string[]): string | undefined {
  const [first = '', ...rest] = words;
  const sub = command.commands.find((one) => [one.name(), ...one.aliases()].includes(first));
  if (sub !== undefined) return unknownWord(sub, rest);
  // Benchmarks in a lab parse their own flags.
  if (command.parent?.name() === 'bench' && command.options.length === 0) return undefined;
  if (command.commands.length > 0 && /^[a-z-]+$/.test(first) && !first.startsWith('-'))
    return first;
  const flags = ['--help', ...command.options.map(({ long }) => long)];
  return words.find((word) => word.startsWith('--') && !flags.includes(word.split('=')[0]));
}

t.test('benchmarks that the pages name exist', async (t) => {
  const program = await makeProgram(['help', 'agent'], () => {});
  for (const { path, text } of pages)
    for (const [, name = ''] of text.matchAll(/npm run bench -- ([a-z]+)/g))
      t.equal(unknownWord(program, ['bench', name]), undefined, `${path}: ${name}`);
});

t.test('examples use commands and flags that exist', async (t) => {
  const program = await makeProgram(['help', 'agent'], () => {});
  for (const { path, text } of pages)
    for (const [, line = ''] of text.matchAll(/^[$#] (?:bin\/)?shoal (.+?)(?: -- | [#|&>]|$)/gm))
      t.equal(unknownWord(program, line.split(/ +/)), undefined, `${path}: shoal ${line}`);
  t.equal(unknownWord(program, ['stack', 'nope']), 'nope');
  t.equal(unknownWord(program, ['stack', 'ls', '--nope']), '--nope');
});
