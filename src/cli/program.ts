import { CommanderError } from 'commander';
import { AssertionFailed } from '../base/assert.ts';
import { AgentError, firstError } from '../base/error.ts';
import { BUILD_INFO } from '../base/io/build-info.ts';
import { printable } from '../base/printable.ts';
import { PROTOCOL_VERSION } from '../model/protocol-version.ts';
import { ShoalCommand } from './command-tree.ts';
import { EXIT_BUG, EXIT_FAILURE, EXIT_OK, exitCodeOf, explainSystemError, usage } from './error.ts';
import { arrangeHelp, expandHelp, SUMMARY } from './help.ts';
import { checkPathArguments } from './path-arguments.ts';
import { pluginArguments } from './plugin.ts';
import { addHostFlags, takeHostFlags } from './remote/host-flags.ts';
import { checkPlace, followRoles } from './remote/places.ts';
import { exitAfterOutput, watchStandardStreams } from './standard-streams.ts';
import { checkCommand, explainUsage, unknownWord } from './usage-error.ts';

/** Declares the commands that `argv` needs; all of them if it is empty. */
type AddCommands = (program: ShoalCommand, argv: readonly string[]) => Promise<void>;

export function runProcess(run: (line: readonly string[]) => Promise<number>): void {
  // The output is not waited for: after a bug no more of the program may run.
  process.on('uncaughtException', (error) => process.exit(reportBug(error)));
  process.on('unhandledRejection', (error) => process.exit(reportBug(error)));
  // A command that waits for what can no longer happen has not succeeded.
  process.on('beforeExit', () => process.exit(EXIT_BUG));
  watchStandardStreams();
  void run(process.argv.slice(2)).then(exitAfterOutput);
}

/**
 * Runs the `shoal` command.
 *
 * Prints errors as one sentence on stderr; never throws.
 *
 * @param line Arguments without the interpreter and the script.
 * @returns The exit code: 0 on success, 1 on an error, 2 on a usage or configuration error, 70 on a bug, or the exit code of the
 *   command that `run`, `lab exec` or `bench` executed.
 */
export async function runCommands(line: readonly string[], add: AddCommands): Promise<number> {
  let argv = line;
  let exitCode = EXIT_OK;
  let program: ShoalCommand | undefined;
  try {
    const { address, rest } = takeHostFlags(line);
    const words = pluginArguments(rest);
    if (words === undefined) return EXIT_OK;
    argv = words;
    if (argv[0] === '__complete') return await printCompletions(argv.slice(1), add);
    program = await buildProgram(argv, add);
    argv = expandHelp(program, argv);
    // The advice may name a command of another module.
    if (unknownWord(program, argv) !== undefined) checkCommand(await buildProgram([], add), argv);
    program.hook('preAction', (_, command) => checkPathArguments(command));
    program.hook('preAction', (_, command) => checkPlace(command, address, words));
    program.hook('postAction', (_, command) => {
      exitCode = (command as ShoalCommand).exitCode ?? EXIT_OK;
      return followRoles(command);
    });
    await program.parseAsync([...argv], { from: 'user' });
    return exitCode;
  } catch (error) {
    if (!(error instanceof CommanderError)) return report(firstError(error));
    // commander also throws after it has printed help or the version.
    if (error.exitCode === 0 || error.code === 'commander.help') return EXIT_OK;
    return report(usage(explainUsage(error, program, argv)));
  }
}

async function printCompletions(args: readonly string[], add: AddCommands): Promise<number> {
  const { complete } = await import('./completion/complete.ts');
  const needsAgent = args.some((text) => text.includes('agent'));
  const program = await buildProgram(needsAgent ? ['help', 'agent'] : [], add);
  console.log((await complete(program, args)).join('\n'));
  return EXIT_OK;
}

/** Prints the error and returns its exit code. */
function report(error: unknown): number {
  if (error instanceof AgentError) {
    console.error(`shoal: ${oneLine(error.message)}`);
    return exitCodeOf(error);
  }
  const isSystemError = error instanceof Error && 'code' in error;
  if (!isSystemError || error instanceof AssertionFailed) return reportBug(error);
  console.error(`shoal: ${oneLine(explainSystemError(error as NodeJS.ErrnoException))}`);
  return EXIT_FAILURE;
}

function reportBug(error: unknown): number {
  console.error(error instanceof Error ? error.stack : error);
  return EXIT_BUG;
}

function oneLine(text: string): string {
  return printable(text.trim().replaceAll(/\s+/g, (space) => (space.includes('\n') ? ' ' : space)));
}

export async function buildProgram(
  argv: readonly string[],
  add: AddCommands,
): Promise<ShoalCommand> {
  const program = new ShoalCommand('shoal')
    .description(SUMMARY)
    .version(versionText(), '-v, --version', 'print the version')
    .helpOption('-h, --help', 'show help')
    .helpCommand('help [command]', 'Show help for a command')
    .enablePositionalOptions()
    .showSuggestionAfterError()
    .exitOverride()
    // `report` prints errors; only requested help arrives here.
    .configureOutput({
      outputError: () => {},
      writeErr: (text) => process.stdout.write(text),
    });
  addHostFlags(program);
  await add(program, argv);
  program
    .command('version')
    .description('Print the version')
    .action(() => console.log(versionText()));
  arrangeHelp(program);
  return program;
}

function versionText(): string {
  const { version, commit } = BUILD_INFO;
  const platform = `node ${process.versions.node}, ${process.platform} ${process.arch}`;
  return `shoal ${version} (${platform}, commit ${commit || 'unknown'}, feature level ${PROTOCOL_VERSION})`;
}
