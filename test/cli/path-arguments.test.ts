import type { Command } from 'commander';
import t from 'tap';
import { loadConfig } from '../../src/agent/host/config.ts';
import { pathOf, type ShoalCommand } from '../../src/cli/command-tree.ts';
import {
  checkPathArguments,
  parameterName,
  placeholderName,
  takesPath,
} from '../../src/cli/path-arguments.ts';
import { makeProgram } from '../../src/commands.ts';

/** Paths that cannot be a stream, besides sockets and directories. */
const NEEDS_A_NAME = [
  // The agent opens these files itself, and again on each reload.
  ...['agent', 'doctor', 'shutdown', 'uninstall'].map((command) => `${command} --config`),
  ...['--tls-cert', '--tls-key', '--tls-ca'].map((flag) => `agent ${flag}`),
  ...['--tlscacert', '--tlscert', '--tlskey'].map((flag) => `swarm manage ${flag}`),
  // The version and architecture of a .deb are taken from its file name.
  'node add --package',
  'node upgrade --package',
  // Network namespaces and a socket.
  'network attach --netns',
  'network detach --netns',
  'import --from',
];
const SOCKET_OR_DIRECTORY = /(?:socket|dir|directory|folder)$/;

const allBelow = (command: Command): ShoalCommand[] =>
  command.commands.flatMap((one) => [one as ShoalCommand, ...allBelow(one)]);
const commands = allBelow(await makeProgram(['help', 'agent']));
const parameters = commands.flatMap((command) =>
  [...command.registeredArguments, ...command.options].map((parameter) => ({
    command,
    parameter,
    label: `${pathOf(command).slice('shoal '.length)} ${parameterName(parameter)}`,
    meaning: command.dashMeanings.get(parameterName(parameter)),
  })),
);
const paths = parameters.filter(({ parameter }) => takesPath(parameter));

/** Checks a value without running the command's action. */
function check({ command, parameter }: (typeof paths)[number], value: string): void {
  const set = (given: string | undefined) => {
    if ('flags' in parameter) command.setOptionValue(parameter.attributeName(), given);
    else command.processedArgs[command.registeredArguments.indexOf(parameter)] = given;
  };
  set(value);
  try {
    checkPathArguments(command);
  } finally {
    set(undefined);
  }
}

t.test('every file argument accepts -, or has a reason not to', async (t) => {
  const undeclared = paths.filter(
    ({ parameter, meaning }) =>
      meaning === undefined &&
      ![parameter.name(), placeholderName(parameter)].some((name) =>
        SOCKET_OR_DIRECTORY.test(name),
      ),
  );
  t.strictSame(
    undeclared.map(({ label }) => label).sort(),
    NEEDS_A_NAME.toSorted(),
    'call acceptsDash, or extend NEEDS_A_NAME',
  );
  t.equal(
    paths.filter(({ meaning }) => meaning !== undefined).length,
    commands.flatMap(({ dashMeanings }) => [...dashMeanings]).length,
    'acceptsDash names only path arguments that exist',
  );
});

t.test('no path hides behind another placeholder', async (t) => {
  const hidden = parameters.filter(({ parameter }) => {
    const placeholder = placeholderName(parameter);
    if (placeholder === '' || takesPath(parameter)) return false;
    const words = `${parameter.name()} ${placeholder} ${parameter.description}`;
    return /\b(?:files?|dir|directory|folder|archive|tarball)\b/.test(words);
  });
  t.strictSame(
    hidden.map(({ label }) => label),
    [],
    'name the value <file>, <dir> or <path>',
  );
});

t.test('- is accepted exactly where the help offers it, and ./- everywhere', async (t) => {
  for (const path of paths) {
    const { parameter, label, meaning } = path;
    const offered = /'-' for standard (input|output)/.exec(parameter.description)?.[1];
    t.equal(offered, meaning?.split('-')[1], `help of ${label}`);
    t.doesNotThrow(() => check(path, './-'), label);
    if (meaning !== undefined) t.doesNotThrow(() => check(path, '-'), label);
    else t.throws(() => check(path, '-'), { code: 'CLI_USAGE', message: /'\.\/-'/ }, label);
  }
});

t.test('a log file of - is standard output', async (t) => {
  t.equal(loadConfig({ 'log-file': '-' }).logFile, undefined);
  t.equal(loadConfig({ 'log-file': './-' }).logFile, './-');
});
