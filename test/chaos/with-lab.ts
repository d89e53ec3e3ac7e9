import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { Lab, type LabUpOptions } from '../../src/tools/lab/lab.js';
import { formSwarm } from '../../src/tools/lab/swarm.js';
import { TestLab } from '../e2e/support/lab.js';
import { disownAll, makeTempDir } from '../support/cleanup/index.js';
import { progress } from '../support/command-line.js';
import { keepLabLogs } from '../support/logs.js';

/** Runs `work` on a new lab, which is removed afterwards, also after a signal. */
export async function withLab(
  options: LabUpOptions & {
    readonly keep: boolean;
    /** Changes the lab's network before the agents start. */
    readonly rewire?: (lab: Lab) => Promise<void>;
    /** Removes what else the lab has needed, when its agents have ended. */
    readonly afterwards?: () => Promise<unknown>;
  },
  work: (test: TestLab) => Promise<void>,
): Promise<void> {
  const { keep, rewire, afterwards, ...shape } = options;
  const parent = makeTempDir('shoal-chaos-');
  const lab = new Lab({ dir: join(parent, 'lab') });
  let ending: Promise<void> | undefined;
  const abort = new AbortController();
  const end = () => {
    abort.abort();
    ending ??= (async () => {
      if (keep) {
        disownAll();
        return progress(`lab kept: ${lab.dir}`);
      }
      keepLabLogs(lab.dir);
      await lab.down().finally(afterwards);
      rmSync(parent, { recursive: true, force: true });
    })();
    return ending;
  };
  const signals = ['SIGINT', 'SIGTERM', 'SIGHUP'] as const;
  const interrupt = () => void end().finally(() => process.exit(130));
  for (const signal of signals) process.once(signal, interrupt);
  try {
    await lab.raise({ nodes: 3, ...shape });
    await rewire?.(lab);
    await lab.startAgents(shape);
    if (shape.swarm ?? true) await formSwarm(lab.nodes, shape.managers, shape.signal);
    await work(new TestLab(lab.dir, abort.signal));
  } finally {
    await end();
    for (const signal of signals) process.off(signal, interrupt);
  }
}
