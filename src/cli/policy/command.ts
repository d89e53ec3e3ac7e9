import type { Command } from 'commander';

/** Declares `shoal policy`. */
export function addPolicyCommands(program: Command): void {
  program.command('policy').description('Check and suggest rules about who may talk to whom');
}
