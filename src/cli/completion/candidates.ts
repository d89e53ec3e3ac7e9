import type { Argument, Command, Option } from 'commander';
import { findSubcommand, pathOf, resolveCommand, ShoalCommand } from '../command-tree.ts';
import { FilterOption } from '../format/filters.ts';
import { placeholderName, takesPath } from '../path-arguments.ts';

// Completion follows the command tree. The name of an argument or of a flag's value says what it takes, so a new command
// with `<service>` or `--node <name>` is completed without a change here.

const KINDS = ['service', 'node', 'network', 'stack', 'secret', 'config'] as const;
export type CompletionKind = (typeof KINDS)[number] | 'task';

export interface Completion {
  readonly word: string;
  readonly description?: string;
}

export interface Expected {
  readonly candidates: readonly Completion[];
  /** The names of these objects are candidates too, each followed by `suffix`. */
  readonly objects?: { readonly kind: CompletionKind; readonly suffix: string };
  /** The shell completes file names instead. */
  readonly isFile?: boolean;
  /** Each candidate follows this start of the word, such as `--role=`. */
  readonly prefix?: string;
  readonly socket?: string | undefined;
}

const NOTHING: Expected = { candidates: [] };
/** A description lists the values if it ends like "role: worker or manager". */
const CHOICES = /(?:^|: )((?:[a-z-]{1,20}, ){0,12}[a-z-]{1,20} or [a-z-]{1,20})$/;

/** Says what may stand after `before`, which are the whole words after `shoal`. @param word Holds what the user has typed of it. */
export function expectedAt(program: Command, before: readonly string[], word: string): Expected {
  const named = before[0] === 'help' ? before.slice(1) : before;
  const { command, rest } = resolveCommand(program, named);
  const { position, pending, hasFlags, socket } = readWords(command, rest);
  if (pending) return { ...expectedValue(command, pending, word), socket };
  if (hasFlags && word.startsWith('-')) {
    const prefix = word.slice(0, word.indexOf('=') + 1);
    const option = findOption(command, prefix.slice(0, -1));
    if (option) {
      const value = expectedValue(command, option, word.slice(prefix.length));
      return { ...value, prefix: prefix + (value.prefix ?? ''), socket };
    }
    const candidates = command
      .createHelp()
      .visibleOptions(command)
      .flatMap(({ long, description }) => (long ? { word: long, description } : []));
    return { candidates };
  }
  const { registeredArguments: args } = command;
  const argument = args[position] ?? (args.at(-1)?.variadic ? args.at(-1) : undefined);
  const value = argument ? expectedValue(command, argument, word) : NOTHING;
  const subcommands = (position === 0 ? command.createHelp().visibleCommands(command) : [])
    .filter((one) => findSubcommand(command, one.name()) || command === program)
    .map((one) => ({ word: one.name(), description: one.description() }));
  const others = value.candidates.filter((one) => !findSubcommand(command, one.word));
  return { ...value, candidates: [...subcommands, ...others], socket };
}

const findOption = (command: Command, flag: string) =>
  command.options.find(({ short, long }) => flag === long || flag === short);

/** Counts the arguments among a command's words, and finds the flag whose value comes next. */
function readWords(command: Command, words: readonly string[]) {
  let position = 0;
  let hasFlags = true;
  let pending: Option | undefined;
  let socket: string | undefined;
  for (const word of words) {
    if (pending !== undefined) {
      if (pending.long === '--socket') socket = word;
      pending = undefined;
    } else if (hasFlags && word === '--') hasFlags = false;
    else if (hasFlags && /^-./.test(word)) {
      if (word.startsWith('--socket=')) socket = word.slice(word.indexOf('=') + 1);
      const option = findOption(command, word);
      pending = option?.required ? option : undefined;
    } else {
      position += 1;
      if (command instanceof ShoalCommand && command.passesFlagsOn) hasFlags = false;
    }
  }
  return { position, pending, hasFlags, socket };
}

function expectedFilter({ keys }: FilterOption, typed: string): Expected {
  const prefix = typed.slice(0, typed.indexOf('=') + 1);
  if (prefix === '') return { candidates: Array.from(keys.keys(), (key) => ({ word: `${key}=` })) };
  const values = keys.get(prefix.slice(0, -1));
  if (values && prefix === 'node=') return { ...namesOfKind('node'), prefix };
  return { candidates: (values ?? []).map((word) => ({ word })), prefix };
}

const namesOfKind = (kind: CompletionKind, suffix = ''): Expected => ({
  ...NOTHING,
  objects: { kind, suffix },
});

function expectedValue(command: Command, slot: Argument | Option, typed: string): Expected {
  if (slot instanceof FilterOption) return expectedFilter(slot, typed);
  const name = placeholderName(slot);
  if (takesPath(slot) || name === 'command') return { ...NOTHING, isFile: true };
  const kind = KINDS.find(
    (one) => one === /^[a-z]+/.exec(name)?.[0] || one === slot.name().replace(/-(?:add|rm)$/, ''),
  );
  // The nodes of a lab are not those of this host's swarm.
  if (pathOf(command).split(' ')[1] !== 'lab') {
    if (name === 'service[.slot]' && typed.includes('.')) return namesOfKind('task');
    if (kind !== undefined) return namesOfKind(kind, name.startsWith(`${kind}=`) ? '=' : '');
    if (slot.name() === 'nodes')
      return { ...namesOfKind('node'), prefix: typed.slice(0, typed.lastIndexOf(',') + 1) };
  }
  const choices = slot.argChoices ?? CHOICES.exec(slot.description)?.[1]?.split(/, | or /) ?? [];
  return { candidates: choices.map((word) => ({ word })) };
}
