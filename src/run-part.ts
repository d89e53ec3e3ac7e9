import { runBundle } from './base/io/code-cache.ts';
import type { ShoalCommand } from './cli/command-tree.ts';
import { runCommands, runProcess } from './cli/program.ts';

/** Starts anew in the whole program, which exits the process. The advice for a mistyped command needs all commands. */
const handOver = () =>
  new Promise<never>(() => runBundle(new URL('run-cli.js', import.meta.url).href));

/** Runs a bundle that has only some of the commands (ADR 25). */
export function runPart(add: (program: ShoalCommand, word: string) => Promise<void>): void {
  runProcess((line) =>
    runCommands(line, (program, [word]) => (word ? add(program, word) : handOver())),
  );
}
