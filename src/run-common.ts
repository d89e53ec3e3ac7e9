/** The commonest commands. Their bundle is a tenth of that of `run-cli.js`, and starts in half the time (ADR 25). */
import { addCommonCommands } from './commands.ts';
import { runPart } from './run-part.ts';

runPart(addCommonCommands);
