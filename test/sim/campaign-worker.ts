/** A process of a campaign: runs its share of the seeds and sends each result to the parent. */
import { setImmediate } from 'node:timers/promises';
import { Orchestrator } from '../../src/control/orchestrate/core/orchestrator.ts';
import { Raft } from '../../src/control/raft/core/raft.ts';
import { runSeed as runCluster } from './cluster/run.ts';
import { runSeed as runRaft } from './raft/run.ts';

/** Every `step`th seed from `from` to `to`. */
export interface Share {
  readonly simulation:
    | { readonly kind: 'raft'; readonly sizes: readonly number[] }
    | { readonly kind: 'cluster' };
  readonly from: number;
  readonly to: number;
  readonly step: number;
}

const { simulation, from, to, step } = JSON.parse(process.argv[2] ?? '') as Share;
for (let seed = from; seed <= to; seed += step) {
  const sizes = simulation.kind === 'raft' ? simulation.sizes : [0];
  for (const nodes of sizes) {
    process.send?.(
      simulation.kind === 'raft'
        ? runRaft(seed, nodes, { raft: Raft })
        : runCluster(seed, { orchestrator: Orchestrator }),
    );
    // The runs are synchronous: this lets the messages leave.
    await setImmediate();
  }
}
process.disconnect?.();
