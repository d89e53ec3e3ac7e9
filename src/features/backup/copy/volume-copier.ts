/**
 * The program that takes one crash-consistent copy (ADR 83). It blocks on the disk and keeps a manifest of all files,
 * so it runs outside the agent.
 *
 * Consistency is verified, not assumed: the final pass counts only if no inode has changed since the writers were
 * stopped. A writer that starts during the pause fails that check, is stopped too, and the pass is repeated.
 */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { attempt } from '../../../base/attempt.ts';
import { listPids } from '../../../base/io/processes.ts';
import { DUMP_REMEDY, describeLongPause } from './core/limits.ts';
import {
  type Barrier,
  type CopyOrder,
  type CopySummary,
  type PauseOrder,
  type PauseState,
  TREE_NAME,
} from './core/messages.ts';
import { buildTree } from './io/build-tree.ts';
import { ContentPool } from './io/content-pool.ts';
import { listMappedInodes, locateData } from './io/processes.ts';
import { ChangedError, Scanner } from './io/scanner.ts';
import { Subprocess, serveParent } from './io/subprocess.ts';
import { dieWithParent, readFileClockNs, removeDefaultAcl } from './io/sys.ts';

const LIVE_PASSES_MAX = 5;
const FINAL_PASSES_MAX = 10;
/** After a pass this short, another one would not shorten the pause noticeably. */
const SHORT_PASS_MS = 100;
/** A live pass competes with the writers, so it overestimates the pause. Beyond this factor no pause is attempted. */
const HOPELESS_FACTOR = 4;
const LIVE_BARRIER: Barrier = { waitMsMax: 3_600_000 };
/** The part of the pause's limit after which the writers resume without waiting for other members. */
const JOINT_PAUSE_SHARE = 0.8;

type Pauser = Subprocess<PauseOrder, PauseState>;

/** Copies while the writers run, until the passes stop getting shorter. @returns The duration of the last pass. */
function runLivePasses(scanner: Scanner, { sources }: CopyOrder): number {
  let previousMs = Number.POSITIVE_INFINITY;
  for (let count = 1; ; count++) {
    const startMs = performance.now();
    scanner.scan(sources, { isFinal: false, sinceNs: 0n, checkDeadline() {} });
    const tookMs = performance.now() - startMs;
    scanner.dropDeleted();
    if (tookMs < SHORT_PASS_MS || tookMs > 0.7 * previousMs || count === LIVE_PASSES_MAX)
      return tookMs;
    previousMs = tookMs;
  }
}

/** Returns a time that is above the ctime of all earlier changes, and at most that of all changes after the return. */
async function awaitNextTimestamp(stepMs: number): Promise<number> {
  const timeMs = (Math.floor(Date.now() / stepMs) + 1) * stepMs;
  while (readFileClockNs() < BigInt(timeMs) * 1_000_000n) await delay(1);
  return timeMs;
}

/** @param findMapper Returns a process other than the writers that has a file mapped for writing. */
async function runFinalPass(
  scanner: Scanner,
  pauser: Pauser,
  { sources, pauseMsMax }: CopyOrder,
  findMapper: (writers: readonly number[]) => number | undefined,
) {
  let changed = 'a file';
  for (let count = 0; count < FINAL_PASSES_MAX; count++) {
    const before = await pauser.ask({ kind: 'pause' });
    const takenAtMs = await awaitNextTimestamp(scanner.hasWholeSeconds ? 1_000 : 1);
    // A writer that started just before that time could go on writing to dirty pages without a new timestamp.
    const { writers, pauseMs } = await pauser.ask({ kind: 'pause' });
    if (writers.length > before.writers.length) continue;
    const deadlineMs = performance.now() + pauseMsMax - pauseMs;
    const checkDeadline = () => {
      if (writers.length > 0 && performance.now() > deadlineMs)
        throw new Error(describeLongPause(pauseMsMax));
    };
    try {
      const sinceNs = BigInt(takenAtMs) * 1_000_000n;
      const entries = scanner.scan(sources, { isFinal: true, sinceNs, checkDeadline });
      if (findMapper(writers) === undefined) return { entries, takenAtMs };
    } catch (error) {
      if (!(error instanceof ChangedError)) throw error;
      changed = `the file ${JSON.stringify(error.message)}`;
    }
  }
  throw new Error(
    `${changed} kept changing while all tasks that mount the data were paused: stop the program that writes it, or ${DUMP_REMEDY}`,
  );
}

async function* copy(order: CopyOrder, pauser: Pauser): AsyncGenerator<Barrier, CopySummary> {
  const { staging, sources, pauseMsMax } = order;
  const paths = sources.map(({ path }) => path);
  const data = paths.flatMap(locateData);
  removeDefaultAcl(staging);
  const pool = new ContentPool(join(staging, 'pool'));
  const scanner = new Scanner(pool, staging);
  let lastPassMs = runLivePasses(scanner, order);
  if (order.isJoint) {
    yield LIVE_BARRIER;
    lastPassMs = runLivePasses(scanner, order);
  }

  const pids = listPids();
  const { writers } = await pauser.ask({ kind: 'find', paths, pauseMsMax });
  if (writers.length > 0 && lastPassMs > HOPELESS_FACTOR * pauseMsMax)
    throw new Error(describeLongPause(pauseMsMax));

  // Timestamps miss the mapped writes of a process that is not paused. Reading the mappings of all processes is slow,
  // so the pause checks only new ones.
  const findMapper = (among: readonly number[], except: readonly number[]) => {
    const skipped = new Set(except);
    return among.find(
      (pid) => !skipped.has(pid) && listMappedInodes(pid, data).some((n) => scanner.hasInode(n)),
    );
  };
  const rejectOutsiders = (paused: readonly number[]) => {
    const pid = findMapper(pids, paused);
    if (pid === undefined) return;
    throw new Error(
      `process ${pid} has a file mapped for writing, and is not in a task that mounts the data: stop it, or ${DUMP_REMEDY}`,
    );
  };
  rejectOutsiders(writers);
  if (order.isJoint) yield LIVE_BARRIER;
  const { entries, takenAtMs } = await runFinalPass(scanner, pauser, order, (paused) =>
    findMapper(listPids(), [...pids, ...paused]),
  );
  if (order.isJoint) {
    const { pauseMs } = await pauser.ask({ kind: 'pause' });
    yield { waitMsMax: Math.max(0, Math.floor(JOINT_PAUSE_SHARE * pauseMsMax - pauseMs)) };
  }
  const resumed = await pauser.ask({ kind: 'resume' });
  rejectOutsiders(resumed.writers);

  scanner.dropDeleted();
  const totals = buildTree(join(staging, TREE_NAME), entries, pool);
  return { takenAtMs, pauseMs: resumed.pauseMs, ...totals };
}

async function* serve(order: CopyOrder): AsyncGenerator<Barrier, CopySummary> {
  // The agent may have died before `dieWithParent`.
  if (process.ppid !== order.parentPid) process.exit(1);
  await using pauser: Pauser = new Subprocess('writer-pauser.js', (status) =>
    status === 'SIGKILL'
      ? describeLongPause(order.pauseMsMax)
      : `the process that pauses the writers ended with ${status}: repeat the backup`,
  );
  return yield* copy(order, pauser);
}

dieWithParent();
// The agent is protected from the OOM killer. Its backup should die before any task does.
attempt(() => writeFileSync('/proc/self/oom_score_adj', '1000'));
let steps: ReturnType<typeof serve> | undefined;
serveParent<CopyOrder, Barrier | CopySummary>(async (order) => {
  steps ??= serve(order);
  return (await steps.next()).value;
});
