import { EXIT_BUG } from './cli/error.js';
import { reportBug, runCli } from './cli/program.js';
import { exitAfterOutput, watchStandardStreams } from './cli/standard-streams.js';

/** Does not wait for the output: after a bug no more of the program may run. */
function onUncaught(error: unknown): void {
  process.exit(reportBug(error));
}

process.on('uncaughtException', onUncaught);
process.on('unhandledRejection', onUncaught);
// A command that waits for what can no longer happen has not succeeded.
process.on('beforeExit', () => process.exit(EXIT_BUG));
watchStandardStreams();

void runCli(process.argv.slice(2)).then(exitAfterOutput);
