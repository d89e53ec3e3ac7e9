import type { Command } from 'commander';
import { addCheckCommand } from './check.js';
import { addSuggestCommand } from './suggest.js';

/** Declares `shoal policy`. */
export function addPolicyCommands(program: Command, setExitCode: (code: number) => void): void {
  const policy = program
    .command('policy')
    .description('Check and suggest rules about who may talk to whom');
  addCheckCommand(policy, setExitCode);
  addSuggestCommand(policy);
}
