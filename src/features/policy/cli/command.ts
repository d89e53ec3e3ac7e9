import type { ShoalCommand } from '../../../cli/command-tree.js';
import { addCheckCommand } from './check.js';
import { addSuggestCommand } from './suggest.js';

/** Declares `shoal policy`. */
export function addPolicyCommands(program: ShoalCommand): void {
  const policy = program
    .command('policy')
    .description('Check and suggest rules about who may talk to whom');
  addCheckCommand(policy);
  addSuggestCommand(policy);
}
