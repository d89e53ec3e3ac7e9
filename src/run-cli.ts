import { runProcess } from './cli/program.js';
import { runCli } from './commands.js';

runProcess(runCli);
