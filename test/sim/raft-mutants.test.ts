import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import t from 'tap';
import { loadMutant } from '../support/mutate.ts';
import { MUTANTS, type Mutant } from './raft/mutants.ts';
import type { RaftClass } from './raft/node.ts';
import { runSeed } from './raft/run.ts';

// Half a minute of CPU time; several minutes on a busy machine.
t.setTimeout(600_000);

const TARGET = { core: 'src/control/raft/core', entry: 'raft', name: 'Raft' };
const root = dirname(dirname(dirname(fileURLToPath(import.meta.url))));

/** The first seed with a violation, and its message. */
function findViolation(
  raft: RaftClass,
  { fault }: Mutant,
  seeds: number,
  internals: boolean,
): string {
  for (let seed = 1; seed <= seeds; seed++) {
    for (const nodeCount of [3, 5]) {
      const { failure } = runSeed(seed, nodeCount, {
        raft,
        internals,
        amend: (config) => ({ ...config, disk: { ...config.disk, fault } }),
      });
      if (failure !== undefined) return `seed ${seed} of ${nodeCount} nodes: ${failure}`;
    }
  }
  return '';
}

/** A crash of the mutated code does not count as detection. */
const CRASH = /ReferenceError|SyntaxError|TypeError/;

for (const mutant of MUTANTS) {
  t.test(`detects that ${mutant.name}`, async (t) => {
    const raft = await loadMutant<RaftClass>(
      root,
      join(t.testdir(), 'mutant'),
      TARGET,
      mutant.edits,
    );
    const look = (seeds: number, internals: boolean) => {
      const found = findViolation(raft, mutant, seeds, internals);
      const where = internals ? 'inside' : 'outside';
      t.not(found, '', `within ${seeds} seeds, ${where}`);
      t.notMatch(found, CRASH, 'a violation, not a crash');
      t.comment(`${where}: ${found}`);
    };
    look(mutant.seeds, true);
    if (mutant.outsideSeeds !== undefined) look(mutant.outsideSeeds, false);
  });
}
