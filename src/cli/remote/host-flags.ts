// `--host` and `--context` stand before the command, as those of docker do, because several commands have a `--host` of their own.
import type { Command } from 'commander';
import { addressOfContext, checkHost } from '../client/address.ts';
import { usage } from '../error.ts';

const FLAG = /^(?:(--host|--context)(?:=(.*))?|(-[Hc])=?(.+)?)$/s;

/** Declares the flags for the help and the completion. `takeHostFlags` reads them. */
export function addHostFlags(program: Command): void {
  program
    .option('-H, --host <url>', 'agent to use, such as ssh://root@node1 (default: $SHOAL_HOST)')
    .option('-c, --context <name>', 'docker context whose agent to use');
}

/** Splits the arguments into the address that the first flags name, and the rest. @throws CliError CLI_USAGE */
export function takeHostFlags(argv: readonly string[]) {
  const [, long, longValue, short, shortValue] = FLAG.exec(argv[0] ?? '') ?? [];
  const flag = long ?? short;
  if (flag === undefined) return { address: undefined, rest: argv };
  const attached = longValue ?? shortValue;
  const value = (attached ?? argv[1])?.trim();
  if (!value) throw usage(`${flag} needs a value: see 'shoal --help'`);
  const rest = argv.slice(attached === undefined ? 2 : 1);
  if (FLAG.test(rest[0] ?? '')) throw usage('pass only one --host or --context');
  const isHost = flag === '-H' || flag === '--host';
  return { address: isHost ? checkHost(flag, value) : addressOfContext(value), rest };
}
