import { addAgentCommand, runCommands, runProcess } from './cli/program.js';

runProcess((line) => runCommands(line, addAgentCommand));
