import { runCommands, runProcess } from './cli/program.ts';
import { addAgentCommand } from './commands.ts';

runProcess((line) => runCommands(line, addAgentCommand));
