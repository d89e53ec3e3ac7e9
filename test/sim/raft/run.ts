import { checkIndexOrder, checkLinearizable } from '../../chaos/linearizability.ts';
import { configOf, type RunConfig } from './config.ts';
import type { CoveredEvent } from './coverage.ts';
import { MODEL } from './machine.ts';
import type { RaftClass } from './node.ts';
import { Violation } from './violation.ts';
import { RaftWorld } from './world.ts';

export interface RunOptions {
  readonly raft: RaftClass;
  readonly internals?: boolean;
  readonly trace?: (line: string) => void;
  /** Changes to the configuration of the seed. */
  readonly amend?: (config: RunConfig) => RunConfig;
}

export interface RunResult {
  readonly seed: number;
  readonly nodeCount: number;
  /** The violation that ended the run. */
  readonly failure: string | undefined;
  /** The linearizability check gave up: the history is too complex. */
  readonly isUndecided: boolean;
  readonly messages: number;
  readonly entries: number;
  readonly elections: number;
  readonly acknowledged: number;
  readonly unknown: number;
  readonly faults: ReadonlyMap<string, number>;
  readonly coverage: ReadonlyMap<CoveredEvent, number>;
  readonly digest: number;
}

/** Runs one simulation and checks its history. */
export function runSeed(seed: number, nodeCount: number, options: RunOptions): RunResult {
  const { raft, internals = true, trace, amend = (config) => config } = options;
  const world = new RaftWorld(amend(configOf(seed, nodeCount)), { raft, internals, trace });
  let failure: string | undefined;
  let isUndecided = false;
  try {
    world.run();
    isUndecided = checkHistory(world) === 'undecided';
  } catch (error) {
    failure = reasonOf(error);
    trace?.(`at ${world.scheduler.nowMs.toFixed(3)} ms: ${failure}`);
  }
  const { history } = world.clients;
  return {
    seed,
    nodeCount,
    failure,
    isUndecided,
    messages: world.network.sent,
    entries: world.checker.appliedIndex,
    elections: world.checker.elections,
    acknowledged: history.filter(({ returnMs }) => returnMs !== undefined).length,
    unknown: history.filter(({ returnMs }) => returnMs === undefined).length,
    faults: world.nemesis.counts,
    coverage: world.coverage.counts,
    digest: world.digest,
  };
}

/** Checks the history of the clients, after a final read of every key. */
function checkHistory(world: RaftWorld): 'linearizable' | 'undecided' {
  const { history } = world.clients;
  const machine = world.leader()?.machine;
  const callMs = world.scheduler.nowMs;
  const last = [...(machine?.values ?? [])].map(([key, output]) => ({
    key,
    input: { kind: 'read' as const, key },
    output,
    callMs,
    returnMs: callMs + 1,
  }));
  const disorder = checkIndexOrder(world.clients.witnesses());
  if (disorder !== undefined) throw new Violation(`order differs from the log: ${disorder}`);
  const result = checkLinearizable(MODEL, [...history, ...last]);
  if (result.kind !== 'violation') return result.kind;
  const { stuck, order } = result;
  const before = order.slice(-5).map((operation) => JSON.stringify(operation));
  throw new Violation(`not linearizable: ${JSON.stringify(stuck)} after ${before.join(' ')}`);
}

/** Message of a violation or a failed assertion; for other errors with their location. */
function reasonOf(error: unknown): string {
  if (!(error instanceof Error)) return String(error);
  if (error instanceof Violation) return error.message;
  const [, ...places] = (error.stack ?? '').split('\n');
  return `${error.name}: ${error.message} ${places.slice(0, 3).join(' ').replace(/\s+/g, ' ')}`;
}
