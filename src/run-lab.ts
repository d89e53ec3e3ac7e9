/** `shoal lab`, which scripts and tests call for every step (ADR 25). */
import { runPart } from './run-part.js';
import { addLabCommands } from './tools/lab/command.js';

runPart(async (program) => addLabCommands(program));
