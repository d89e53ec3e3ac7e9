import { Prng } from '../../../src/base/prng.ts';
import type { RaftConfig } from '../../../src/control/raft/core/config.ts';
import type { ClientConfig } from './clients.ts';
import type { DiskConfig } from './disk.ts';
import { FAULT_KINDS, type NemesisConfig } from './nemesis.ts';
import type { NetworkConfig } from './network.ts';
import type { ShellConfig } from './node.ts';

/** Configuration of one run, derived from its seed. */
export interface RunConfig {
  readonly seed: number;
  readonly nodeCount: number;
  readonly durationMs: number;
  readonly raft: Omit<RaftConfig, 'id' | 'seed'>;
  readonly network: NetworkConfig;
  readonly disk: DiskConfig;
  readonly shell: ShellConfig;
  readonly clients: ClientConfig;
  readonly nemesis: NemesisConfig;
}

/**
 * From this seed on, members evict applied entries, and odd seeds are idle for long enough that leaders rest. Lower
 * seeds keep their runs, on which the regression and mutant tests depend.
 */
export const FIRST_EXTENDED_SEED = 5_000;

/**
 * Each run enables some kinds of faults and picks its limits, so that many seeds cover all combinations. One frequent
 * fault can reveal what a mixture hides.
 */
export function configOf(seed: number, nodeCount: number): RunConfig {
  const prng = new Prng(seed * 8 + nodeCount);
  const pick = <T>(...choices: readonly T[]): T => choices[prng.nextBelow(choices.length)] as T;
  const electionTimeoutMs = pick(200, 500, 500, 1_000);
  const isFar = prng.chance(0.25);
  const isOrdered = prng.chance(0.5);
  const isExtended = seed >= FIRST_EXTENDED_SEED;
  const isIdle = isExtended && seed % 2 === 1;
  return {
    seed,
    nodeCount,
    durationMs: electionTimeoutMs * (isIdle ? 200 : pick(10, 20, 50)),
    raft: {
      electionTimeoutMs,
      heartbeatMs: electionTimeoutMs / pick(4, 5, 10),
      appendBytesMax: pick(64, 256, 65_536),
      inflightMessagesMax: pick(1, 2, 8, 256),
      inflightBytesMax: pick(512, 65_536),
      uncommittedBytesMax: pick(512, 4_096, 1_048_576),
      tailBytes: isExtended ? pick(1, 128, 512) : 1_048_576,
      learnerLagMax: pick(1, 10, 100),
    },
    network: {
      latencyMs: isFar ? [1, electionTimeoutMs / 8] : [0.1, pick(1, 5)],
      straggler: pick(0, 0, 0.02, 0.1),
      stragglerMs: electionTimeoutMs * pick(0.2, 1, 4),
      loss: isOrdered ? pick(0, 0.002, 0.01) : pick(0, 0.01, 0.05, 0.2),
      duplicate: pick(0, 0.02, 0.2),
      isOrdered,
    },
    disk: { flushMs: pick([0.05, 0.3], [0.5, 3], [1, 30]), fault: undefined },
    shell: {
      turnMsMax: pick(0.05, 0.5, 3),
      applyMsMax: pick(0, 0, 1, 30),
      snapshotEntries: isExtended ? pick(60, 100_000) : pick(4, 15, 60, 100_000),
      keepEntries: pick(0, 3, 20),
      readyEarly: pick(0, 0.3, 1),
    },
    clients: {
      count: isIdle ? 1 : 2 + prng.nextBelow(5),
      keys: 2 + prng.nextBelow(4),
      thinkMs: electionTimeoutMs * (isIdle ? 8 : pick(0.02, 0.1, 0.3)),
      timeoutMs: electionTimeoutMs * pick(0.5, 2, 6),
      reads: pick(0.2, 0.5),
      dedupes: pick(0, 0.5, 1),
    },
    nemesis: {
      kinds: FAULT_KINDS.filter(() => prng.chance(0.5)),
      favourite: pick(isExtended ? 'members' : undefined, 'members', pick(...FAULT_KINDS)),
      everyMs: electionTimeoutMs * (isIdle ? 10 : pick(0.15, 0.4, 1, 2.5)),
    },
  };
}
