// Decides what `-` means where the command line takes a path. It is rejected unless the command has declared it with
// `acceptsDash`, so a new path argument can never create or read a file named `-` by accident.
import { isatty } from 'node:tty';
import type { Argument, Command, Option } from 'commander';
import type { DashMeaning, ShoalCommand } from './command-tree.ts';
import { usage } from './error.ts';

/** A positional argument or a flag. */
export type CommandParameter = Argument | Option;

const PATH_PLACEHOLDER = /^(?:file|path|dir|directory|folder|scenario)\b/;

/** The name of the value in the help: `file` for both `<file>` and `--out <file>`. Empty for a flag without a value. */
export const placeholderName = (parameter: CommandParameter): string =>
  'flags' in parameter ? (/[<[]([^>\]]{1,40})/.exec(parameter.flags)?.[1] ?? '') : parameter.name();

export const takesPath = (parameter: CommandParameter): boolean =>
  PATH_PLACEHOLDER.test(placeholderName(parameter));

/** The name in `acceptsDash` and in error messages, such as `--out` or `<file>`. */
export const parameterName = (parameter: CommandParameter): string =>
  'flags' in parameter ? `--${parameter.name()}` : `<${parameter.name()}>`;

interface Dash {
  readonly name: string;
  readonly meaning: DashMeaning | undefined;
}

/** Returns one entry for each `-` that was given as a path to the command or its parents. */
function findDashes(command: Command | null): Dash[] {
  if (command === null) return [];
  const values: (readonly [CommandParameter, unknown])[] = [
    ...command.registeredArguments.map((one, i) => [one, command.processedArgs[i]] as const),
    ...command.options.map((one) => [one, command.getOptionValue(one.attributeName())] as const),
  ];
  const own = values.flatMap(([parameter, value]) => {
    if (!takesPath(parameter)) return [];
    const name = parameterName(parameter);
    const meaning = (command as ShoalCommand).dashMeanings.get(name);
    return [value].flat().flatMap((path) => (path === '-' ? { name, meaning } : []));
  });
  return [...findDashes(command.parent), ...own];
}

function checkDash({ name, meaning }: Dash): void {
  if (meaning === undefined)
    throw usage(
      `${name} cannot be standard input or output: give a path, or './-' if its name is '-'`,
    );
  if (meaning === 'binary-input' && isatty(0))
    throw usage('standard input is a terminal: pipe the data in, or name a file');
  if (meaning === 'binary-output' && isatty(1))
    throw usage('refusing to write this data to a terminal: redirect the output, or name a file');
}

function checkSingleUse(stream: string, [first, second]: readonly string[]): void {
  if (second === undefined) return;
  const conflict =
    first === second
      ? `${first} names ${stream} twice`
      : `${first} and ${second} both use ${stream}`;
  throw usage(`${conflict}: only one argument can use it, so give a file path in place of one '-'`);
}

/** Validates each `-` of a parsed command line, before the action has any effect. @throws CliError CLI_USAGE */
export function checkPathArguments(command: Command): void {
  const dashes = findDashes(command);
  for (const dash of dashes) checkDash(dash);
  const using = (direction: 'input' | 'output') =>
    dashes.filter(({ meaning }) => meaning?.endsWith(direction)).map(({ name }) => name);
  const json = command.getOptionValue('json') === true ? ['--json'] : [];
  checkSingleUse('standard input', using('input'));
  checkSingleUse('standard output', [...json, ...using('output')]);
}
