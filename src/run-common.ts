/** The commonest commands. Their bundle is a tenth of that of `run-cli.js`, and starts in half the time (ADR 25). */
import { runBundle } from './base/io/code-cache.js';
import { runCommands, runProcess } from './cli/program.js';
import { addCommonCommands } from './commands.js';

/** Starts anew in the whole program, which exits the process. The advice for a mistyped command needs all commands. */
const handOver = () =>
  new Promise<never>(() => runBundle(new URL('run-cli.js', import.meta.url).href));

runProcess((line) =>
  runCommands(line, (program, [word]) => (word ? addCommonCommands(program, word) : handOver())),
);
