/** The user's commands as a scenario declares them, and the substitution of variables at run time. */
import { compileExtractor } from '../../base/pattern.ts';
import { quoteWords } from '../../base/shell-words.ts';
import { specError } from '../../cli/error.ts';
import { durationOf } from '../../faults/wire/syntax.ts';
import { at, type CheckKeys, type CommandKeys, type VariableKeys } from '../schema.ts';

export interface UserCommand {
  /** A shell script, or a program and its arguments. */
  readonly run: string | readonly string[];
  /** `run` as a line of a shell. */
  readonly text: string;
  readonly place: 'host' | 'task' | 'network';
  /** Services or tasks, separated by commas; empty on the host. */
  readonly target: string;
  readonly timeoutMs: number;
}

export type CheckSpec = ReturnType<typeof parseCheck>;
export type VariableSpec = ReturnType<typeof parseVariable>;

/** After a dollar sign the braces belong to the shell. */
export const PLACEHOLDER = /(?<!\$)\{(\w+)\}/g;

export const placeholdersIn = (...texts: readonly string[]): string[] =>
  texts.flatMap((text) => Array.from(text.matchAll(PLACEHOLDER), ([, name = '']) => name));

export const placeholdersOf = ({ text, target }: UserCommand) => placeholdersIn(text, target);

export const fillText = (text: string, values: ReadonlyMap<string, string>) =>
  text.replace(PLACEHOLDER, (all, name) => values.get(name) ?? all);

const textOf = (run: UserCommand['run']) =>
  typeof run === 'string' ? run.trim() : quoteWords(run);

/** The values are not quoted, so the caller must pass only words that mean nothing to a shell. */
export function fillCommand(
  command: UserCommand,
  values: ReadonlyMap<string, string>,
): UserCommand {
  const fill = (text: string) => fillText(text, values);
  const run = typeof command.run === 'string' ? fill(command.run) : command.run.map(fill);
  return { ...command, run, text: textOf(run), target: fill(command.target) };
}

export const durationAt = (where: string, key: string, text: string, minMs = 0) =>
  at(`${where}.${key}`, () => durationOf(key, text, minMs));

export function parseCommand(keys: CommandKeys, where: string, timeout = '5s'): UserCommand {
  const { run, in: task, 'network-of': network } = keys;
  if (task !== undefined && network !== undefined)
    throw specError(where, "specify only one of 'in' and 'network-of'");
  const text = textOf(run);
  if (text === '' || text.includes('\0'))
    throw specError(`${where}.run`, 'must not be empty or contain a NUL');
  const timeoutMs = durationAt(where, 'timeout', keys.timeout ?? timeout, 1);
  if (task !== undefined) return { run, text, timeoutMs, place: 'task', target: task };
  return { run, text, timeoutMs, place: network ? 'network' : 'host', target: network ?? '' };
}

/** A timeout satisfies `must: fail`, and nearly any command would exceed a shorter one. */
const FAILING_TIMEOUT_MS_MIN = 100;

export function parseCheck(keys: CheckKeys, where: string) {
  if (keys.must === 'fail' && keys.timeout !== undefined)
    durationAt(where, 'timeout', keys.timeout, FAILING_TIMEOUT_MS_MIN);
  if (keys.side !== undefined && (keys.in ?? keys['network-of']) === undefined)
    throw specError(`${where}.side`, "chooses among replicas: add 'in' or 'network-of'");
  return {
    name: keys.name,
    side: keys.side,
    command: parseCommand(keys, where),
    must: keys.must,
    replicas: keys.replicas ?? (keys.must === 'fail' ? 'all' : 'any'),
    /** 0 means a single attempt. */
    withinMs: keys.within === undefined ? 0 : durationAt(where, 'within', keys.within, 1),
    afterMs: durationAt(where, 'after', keys.after ?? '0'),
  };
}

export function parseVariable(keys: VariableKeys, where: string) {
  const { match, within = '30s' } = keys;
  if (match !== undefined && compileExtractor(match) === undefined)
    throw specError(
      `${where}.match`,
      'must be a regular expression without lookarounds or backreferences',
    );
  return {
    command: parseCommand(keys, where),
    match,
    withinMs: durationAt(where, 'within', within, 1),
  };
}
