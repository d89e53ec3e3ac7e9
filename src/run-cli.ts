import { runCli, runProcess } from './cli/program.js';

runProcess(runCli);
