/** Renders the manual's reference of commands from the tree that also gives the help and the man page. */

import type { EventEmitter } from 'node:events';
import type { Command } from 'commander';
import { code, formatTable } from './tables.ts';

/** These benchmarks measure a running swarm. The others exist only in a checkout, and bench/README.md has them. */
const SHIPPED_BENCHES = ['mesh', 'ports', 'control', 'names'];

/** Keeps Markdown from reading a text of the help as markup. */
const escapeText = (text: string) =>
  text
    .replace(/[\\<*[`]/g, '\\$&')
    .replace(/(?<![\w-])--[a-z-]+/g, code)
    .replaceAll('\n', ' ');

/** Returns the notes and examples that end a command's help. */
function readNotes(command: Command): string[] {
  const texts: string[] = [];
  const context = { command, write: (text: string) => texts.push(text.trim()) };
  (command as unknown as EventEmitter).emit('afterHelp', context);
  return texts;
}

function listFlags(command: Command): string[] {
  if (command.name() === 'agent') return ['[Agent options](options.md) lists its flags.'];
  const help = command.createHelp();
  const rows = [
    ...command.registeredArguments
      .filter(({ description }) => description !== '')
      .map((argument) => [code(argument.name()), escapeText(help.argumentDescription(argument))]),
    ...command.options
      .filter(({ hidden, long }) => !hidden && long !== '--socket')
      .map((option) => [code(option.flags), escapeText(help.optionDescription(option))]),
  ];
  return rows.length === 0 ? [] : [formatTable([['argument or flag', 'meaning'], ...rows])];
}

function describeCommand(command: Command, parent: string): string[] {
  const path = `${parent} ${command.name()}`;
  const aliases = command.aliases().map(code).join(' or ');
  const usage = [`Usage: ${path} ${command.usage()}`.trim(), ...readNotes(command)];
  return [
    `${parent === 'shoal' ? '###' : '####'} ${path}`,
    `${escapeText(command.description())}.${aliases && ` It is also called ${aliases}.`}`,
    ['```text', usage.join('\n\n'), '```'].join('\n'),
    ...listFlags(command),
    ...command.commands
      .filter((one) => path !== 'shoal bench' || SHIPPED_BENCHES.includes(one.name()))
      .flatMap((one) => describeCommand(one, path)),
  ];
}

export function describeCommands(program: Command): string {
  const groups = new Map<string, Command[]>();
  for (const command of program.commands) {
    const title = (command.helpGroup() || 'Other commands:').slice(0, -1);
    groups.set(title, [...(groups.get(title) ?? []), command]);
  }
  const link = (command: Command) => `[${command.name()}](#shoal-${command.name()})`;
  return [
    formatTable([
      ['group', 'commands'],
      ...Array.from(groups, ([title, commands]) => [title, commands.map(link).join(', ')]),
    ]),
    'These flags stand before the command:',
    ...listFlags(program),
    ...[...groups].flatMap(([title, commands]) => [
      `## ${title}`,
      ...commands.flatMap((command) => describeCommand(command, 'shoal')),
    ]),
  ].join('\n\n');
}
