import { exitAfterOutput, watchStandardStreams } from './cli/standard-streams.js';

// May replace the process with execve(2), so the program is loaded after it.
if (process.argv[2] === 'agent')
  await (await import('./base/io/memory-settings.js')).applyMemorySettings();
const { reportBug, runCli } = await import('./cli/program.js');

/** Does not wait for the output: after a bug no more of the program may run. */
function onUncaught(error: unknown): void {
  process.exit(reportBug(error));
}

process.on('uncaughtException', onUncaught);
process.on('unhandledRejection', onUncaught);
watchStandardStreams();

await exitAfterOutput(await runCli(process.argv.slice(2)));
