/** `shoal lab`, which scripts and tests call for every step (ADR 25). */

import { addLabCommands } from './lab/command.ts';
import { runPart } from './run-part.ts';

runPart(async (program) => addLabCommands(program));
