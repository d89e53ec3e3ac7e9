import { runCommands, runProcess } from './cli/program.js';
import { addAgentCommand } from './commands.js';

runProcess((line) => runCommands(line, addAgentCommand));
