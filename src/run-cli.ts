import { runProcess } from './cli/program.ts';
import { runCli } from './commands.ts';

runProcess(runCli);
