import { splitPair } from '../../base/split-pair.js';
import type { ShoalCommand } from '../command-tree.js';
import { usage } from '../error.js';
import {
  addOptions,
  checkIp,
  checkName,
  clientOf,
  type FlagValues,
  repeatable,
  SOCKET_FLAG,
} from '../flags.js';
import { type RunRequest, runOnNetworks } from './run.js';

const RUN_FLAGS = [
  repeatable('--network <network>', 'network to attach to'),
  ['--ip <address>', 'IP address to request (default: allocated)'],
  ['--name <name>', 'DNS name on the networks (default: the hostname)'],
  repeatable('--alias <name>', 'additional DNS name'),
  ['--hostname <name>', 'hostname of the command (default: --name, or random)'],
  repeatable('-e, --env <key=value>', 'environment variable'),
  ['-w, --workdir <dir>', 'working directory'],
  ['--rm', 'ignored: everything is always removed when the command exits'],
  SOCKET_FLAG,
] as const;
type RunFlags = FlagValues<typeof RUN_FLAGS>;

/** `K=V` sets a variable and `K` alone copies it from this process, as in docker. */
export function parseEnv(
  texts: readonly string[],
  own: NodeJS.ProcessEnv,
): Readonly<Record<string, string>> {
  const env: Record<string, string> = {};
  for (const text of texts) {
    const [key, given] = splitPair(text, undefined);
    if (key === '' || key.includes('\0'))
      throw usage(`--env must be KEY=VALUE or KEY, not '${text}'`);
    const value = given ?? own[key];
    if (value !== undefined) env[key] = value;
  }
  return env;
}

/** Validates the flags. */
export function runRequestOf(
  command: readonly string[],
  flags: RunFlags,
  own: NodeJS.ProcessEnv,
): RunRequest {
  const networks = flags.network ?? [];
  if (networks.length === 0)
    throw usage('--network is required: list networks with "shoal network ls"');
  if (new Set(networks).size !== networks.length)
    throw usage('--network names the same network twice');
  checkIp(flags.ip);
  if (flags.ip !== undefined && networks.length > 1) {
    throw usage('--ip requires exactly one --network');
  }
  for (const flag of ['name', 'hostname'] as const) {
    const value = flags[flag];
    if (value !== undefined) checkName(`--${flag}`, value);
  }
  if ((flags.hostname ?? '').length > 64) throw usage('--hostname must have at most 64 characters');
  for (const alias of flags.alias ?? []) checkName('--alias', alias);
  return {
    networks,
    ip: flags.ip,
    name: flags.name,
    aliases: flags.alias ?? [],
    hostname: flags.hostname,
    env: parseEnv(flags.env ?? [], own),
    workdir: flags.workdir,
    command,
  };
}

/** Declares `shoal run`. */
export function addRunCommand(program: ShoalCommand): void {
  addOptions(program.command('run'), RUN_FLAGS)
    .description('Run a command of this host on overlay networks')
    .argument('<command...>', "command and arguments, after '--'")
    .passThroughOptions()
    .notes(`The command runs in its own network, mount, UTS and IPC namespaces; it shares files, processes and
users with this host. It starts when its addresses and DNS names work.

Exit code: that of the command; 128+n if signal n ended it; 127 if the command was not found; 126 if
it is not executable; 125 if shoal failed.`)
    .examples(
      'shoal run --network mesh --name web -- shoal hello 80',
      'shoal run --network mesh -- curl http://web/',
      'shoal run --network mesh --network back --hostname box -- bash',
    )
    .action(async (command: readonly string[], flags: RunFlags) => {
      const request = runRequestOf(command, flags, process.env);
      return runOnNetworks(clientOf(flags), request);
    });
}
