import type { Command, CommanderError } from 'commander';

const subcommand = (parent: Command | undefined, word: string | undefined) =>
  parent?.commands.find((one) => [one.name(), ...one.aliases()].includes(word ?? ''));

/** Adds a remedy to an error of the command line. The remedy names only commands that exist. */
export function explainUsage(
  error: CommanderError,
  program: Command | undefined,
  argv: readonly string[],
): string {
  const cause = error.message.replace(/^error: |\.$/g, '');
  const known: string[] = [];
  for (let at = subcommand(program, argv[0]); at; at = subcommand(at, argv[known.length]))
    known.push(at.name());
  // A verb without its object, as in `shoal logs web`.
  const meant =
    error.code === 'commander.unknownCommand' && known.length === 0
      ? (program?.commands ?? []).filter((group) => subcommand(group, argv[0]) !== undefined)
      : [];
  if (meant.length === 0) return `${cause}: see '${['shoal', ...known, '--help'].join(' ')}'`;
  const lines = meant.map((group) => `'shoal ${group.name()} ${argv[0]}'`);
  return `unknown command '${argv[0]}': did you mean ${lines.join(' or ')}?`;
}
