/** `shoal hello` without the other commands. It is bundled into one file, which the agent gives to tasks. */
import { CliError, exitCodeOf } from '../error.ts';
import { serveHello } from './responder.ts';

try {
  await serveHello(process.argv.slice(2));
} catch (error) {
  if (!(error instanceof CliError)) throw error;
  console.error(`shoal: ${error.message}`);
  process.exitCode = exitCodeOf(error);
}
