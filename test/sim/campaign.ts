import { fork } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { Orchestrator } from '../../src/control/orchestrate/core/orchestrator.ts';
import { Raft } from '../../src/control/raft/core/raft.ts';
import type { Share } from './campaign-worker.ts';
import { type RunResult as ClusterResult, runSeed as runCluster } from './cluster/run.ts';
import { type RunResult as RaftResult, runSeed as runRaft } from './raft/run.ts';

const PROCESSES = 2;
const PROGRESS_MS = 5_000;

const print = (text: string) => process.stdout.write(`${text}\n`);

/** Splits the seeds among processes. @returns Whether all processes completed. */
async function runSeeds<Result>(
  simulation: Share['simulation'],
  from: number,
  count: number,
  onResult: (result: Result) => void,
): Promise<boolean> {
  const worker = fileURLToPath(new URL('./campaign-worker.ts', import.meta.url));
  const codes = await Promise.all(
    Array.from({ length: PROCESSES }, (_, i) => {
      const share: Share = { simulation, from: from + i, to: from + count - 1, step: PROCESSES };
      const child = fork(worker, [JSON.stringify(share)], {
        serialization: 'advanced',
      });
      child.on('message', (result) => onResult(result as Result));
      return new Promise<number | null>((resolve) => child.on('exit', resolve));
    }),
  );
  return codes.every((code) => code === 0);
}

function addTo(sums: Map<string, number>, counts: ReadonlyMap<string, number>): void {
  for (const [name, count] of counts) sums.set(name, (sums.get(name) ?? 0) + count);
}

const listOf = (counts: ReadonlyMap<string, number>) =>
  [...counts]
    .sort((a, b) => b[1] - a[1])
    .map(([name, count]) => `${name} ${count}`)
    .join(', ');

/** Totals of a campaign; prints failures as they come, and progress. */
class Tally<Sum extends string, Result extends Readonly<Record<Sum, number>>> {
  readonly #startMs = Date.now();
  #shownMs = Date.now();
  readonly #sums: Map<Sum, number>;
  runs = 0;
  failed = 0;

  constructor(sums: readonly Sum[]) {
    this.#sums = new Map(sums.map((name) => [name, 0]));
  }

  add(result: Result): void {
    this.runs += 1;
    for (const [name, sum] of this.#sums) this.#sums.set(name, sum + result[name]);
    if (Date.now() - this.#shownMs > PROGRESS_MS) this.print();
  }

  fail(what: string, failure: string, replay: string): void {
    this.failed += 1;
    print(`FAIL ${what}: ${failure}\n     npm run sim -- ${replay} --trace`);
  }

  print(): void {
    this.#shownMs = Date.now();
    const seconds = (Date.now() - this.#startMs) / 1_000;
    const sums = [...this.#sums].map(([name, sum]) => `${sum} ${name}`).join(', ');
    const rate = (this.runs / seconds).toFixed(1);
    print(
      `${this.runs} runs in ${seconds.toFixed(1)} s (${rate}/s), ${this.failed} failed: ${sums}`,
    );
  }
}

/** @returns Whether every run passed. */
export async function raftCampaign(
  from: number,
  count: number,
  sizes: readonly number[],
): Promise<boolean> {
  const tally = new Tally(['messages', 'entries', 'elections', 'acknowledged', 'unknown']);
  const faults = new Map<string, number>();
  const coverage = new Map<string, number>();
  let undecided = 0;
  const isComplete = await runSeeds<RaftResult>({ kind: 'raft', sizes }, from, count, (result) => {
    const { seed, nodeCount, failure } = result;
    tally.add(result);
    addTo(faults, result.faults);
    addTo(coverage, result.coverage);
    if (result.isUndecided) undecided += 1;
    if (failure !== undefined)
      tally.fail(
        `seed ${seed} of ${nodeCount} nodes`,
        failure,
        `raft --seed ${seed} --nodes ${nodeCount}`,
      );
  });
  tally.print();
  print(`undecided: ${undecided}\nfaults: ${listOf(faults)}\ncoverage: ${listOf(coverage)}`);
  return isComplete && tally.failed === 0;
}

/** @returns Whether every run passed. */
export async function clusterCampaign(from: number, count: number): Promise<boolean> {
  const tally = new Tally(['commits', 'leaders', 'restarts', 'replacements']);
  const faults = new Map<string, number>();
  const isComplete = await runSeeds<ClusterResult>({ kind: 'cluster' }, from, count, (result) => {
    const { seed, failure } = result;
    tally.add(result);
    addTo(faults, result.faults);
    if (failure !== undefined) tally.fail(`seed ${seed}`, failure, `cluster --seed ${seed}`);
  });
  tally.print();
  print(`faults: ${listOf(faults)}`);
  return isComplete && tally.failed === 0;
}

/** Runs one seed for each group size. @returns Whether all passed. */
export function replayRaft(seed: number, sizes: readonly number[], isTraced: boolean): boolean {
  let isGood = true;
  for (const nodes of sizes) {
    const options = { raft: Raft, ...(isTraced && { trace: print }) };
    const { failure, faults, coverage, ...counts } = runRaft(seed, nodes, options);
    print(`${JSON.stringify(counts)}\nfaults: ${listOf(faults)}\ncoverage: ${listOf(coverage)}`);
    print(`seed ${seed} of ${nodes} nodes: ${failure ?? 'passed'}`);
    isGood &&= failure === undefined;
  }
  return isGood;
}

/** @returns Whether the run passed. */
export function replayCluster(seed: number, isTraced: boolean): boolean {
  const options = { orchestrator: Orchestrator, ...(isTraced && { trace: print }) };
  const result = runCluster(seed, options);
  print(JSON.stringify({ ...result, faults: Object.fromEntries(result.faults) }));
  return result.failure === undefined;
}
