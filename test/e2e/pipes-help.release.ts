import type { Command } from 'commander';
import t from 'tap';
import { makeProgram } from '../../src/commands.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { TestLab } from './support/lab.ts';
import { checkSlowReader, listHelpCases } from './support/pipes.ts';

const skip = skipUnless('lab', 'bash');

function leavesOf(command: Command, path: readonly string[] = []): string[] {
  if (command.commands.length === 0) return [path.join(' ')];
  return command.commands.flatMap((sub) => leavesOf(sub, [...path, sub.name()]));
}

t.test('every command writes all its help to a slow reader', { skip }, async (t) => {
  const lab = await TestLab.up(t, { nodes: 1 });
  await checkSlowReader(t, lab, listHelpCases(leavesOf(await makeProgram([]))));
});
