import type { Command, CommanderError } from 'commander';
import { isSlipOf, nearestWord } from '../base/nearest-word.ts';
import { findSubcommand, namesOf, pathOf, resolveCommand } from './command-tree.ts';
import { usage } from './error.ts';

/** Docker and its relatives have these commands, and Shoal has another word for them. */
const SYNONYMS = new Map([
  ['info', 'status'],
  ['events', 'history'],
  ['stats', 'top'],
  ['compose', 'stack'],
  ['delete', 'rm'],
]);

/** Adds the help of the command that was named to an error of the command line. */
export function explainUsage(
  error: CommanderError,
  program: Command | undefined,
  argv: readonly string[],
): string {
  const [, flag] =
    /^error: unknown option '(-H|(?:--host|--context)(?=['=]))/.exec(error.message) ?? [];
  if (flag !== undefined && argv[0] !== 'agent')
    return `${flag} must come before the command: write 'shoal ${flag} VALUE ${argv[0]} …'`;
  const path = program ? pathOf(resolveCommand(program, argv).command) : 'shoal';
  return `${error.message.replace(/^error: |\.$/g, '')}: see '${path} --help'`;
}

export function unknownWord(program: Command, argv: readonly string[]): string | undefined {
  const { command, rest } = resolveCommand(program, argv);
  const [word] = rest;
  const needsSubcommand = command.commands.length > 0 && command.registeredArguments.length === 0;
  return needsSubcommand && word !== 'help' && !word?.startsWith('-') ? word : undefined;
}

/** @throws CliError CLI_USAGE if a word should be a command and is none. The remedy names only commands that exist. */
export function checkCommand(program: Command, argv: readonly string[]): void {
  const word = unknownWord(program, argv);
  if (word === undefined) return;
  const { command, rest } = resolveCommand(program, argv);
  const meant = guessCommands(program, command, word, rest[1]).map((one) => `'${pathOf(one)}'`);
  const remedy =
    meant.length > 0 ? `did you mean ${meant.join(' or ')}?` : `see '${pathOf(command)} --help'`;
  throw usage(`unknown command '${word}': ${remedy}`);
}

function guessCommands(
  program: Command,
  parent: Command,
  typed: string,
  next: string | undefined,
): readonly Command[] {
  const word = SYNONYMS.get(typed) ?? typed;
  const names = parent.commands.flatMap(namesOf);
  const sibling = (name: string | undefined) => findSubcommand(parent, name) ?? [];
  const groups = parent === program ? program.commands : [program];
  const elsewhere = groups.flatMap((group) => findSubcommand(group, word) ?? []);
  // One wrong letter makes a different word of a short one, such as `ls` of `ps`.
  const slip = word.length > 3 ? names.find((name) => isSlipOf(word, name)) : undefined;
  const guesses = [
    // The user has put the verb first, as in `shoal ls service`.
    elsewhere.filter((verb) => parent === program && verb.parent?.name() === next),
    sibling(word),
    sibling(slip),
    elsewhere,
    sibling(nearestWord(word, names)),
  ];
  return guesses.map((guess) => [guess].flat()).find((guess) => guess.length > 0) ?? [];
}
