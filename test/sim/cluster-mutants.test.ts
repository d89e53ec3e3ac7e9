import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import t from 'tap';
import { loadMutant } from '../support/mutate.ts';
import { MUTANTS } from './cluster/mutants.ts';
import { runSeed } from './cluster/run.ts';
import type { OrchestratorClass } from './cluster/world.ts';

// Takes half a minute of CPU time, several minutes on a busy machine.
t.setTimeout(600_000);

const TARGET = {
  core: 'src/control/orchestrate/core',
  entry: 'orchestrator',
  name: 'Orchestrator',
};
const root = dirname(dirname(dirname(fileURLToPath(import.meta.url))));

/** A crash does not count as detected. */
const CRASH = /ReferenceError|SyntaxError|TypeError/;

for (const { name, edits, seeds } of MUTANTS) {
  t.test(`detects that ${name}`, async (t) => {
    const folder = join(t.testdir(), 'mutant');
    const orchestrator = await loadMutant<OrchestratorClass>(root, folder, TARGET, edits);
    let found: string | undefined;
    for (let seed = 1; seed <= seeds && found === undefined; seed++) {
      const { failure } = runSeed(seed, { orchestrator });
      if (failure !== undefined) found = `seed ${seed}: ${failure}`;
    }
    t.ok(found, `within ${seeds} seeds`);
    t.notMatch(found, CRASH, 'an invariant, not a crash');
    t.comment(found);
  });
}
