/** Decides whether clients mostly fail. Every way to a service, and everything that tasks need, is evaluated here (ADR 63). */
import { addCounts, groupBy, sumOf } from '../../../base/collections.ts';
import {
  FAILED_EXCHANGES,
  FAILED_OPENINGS,
  type FailedOutcome,
  OUTAGE_HOLD_MS,
  OUTAGE_MS_MIN,
  type OutcomeSlice,
  SLICE_MS,
} from '../../../model/outcomes.ts';

/** Fewer failed flows are not worth a sentence. */
export const FAILURES_MIN = 3;
/** A streak is an outage when it has lasted this long, and has this many more failed slices than served ones. */
const LASTING = { ms: OUTAGE_MS_MIN, lead: 4 };
/** This many served slices separate two streaks. */
const SEPARATING_SLICES = 3;
/** A streak is over this long after its last failure: if a client was served since, and if none has tried. */
const OVER_MS = { served: OUTAGE_HOLD_MS, idle: 30_000 };

/** An unbroken time in which most flows have failed. */
export interface Streak {
  /** Most of the failed flows had this outcome. */
  readonly outcome: FailedOutcome;
  readonly failures: number;
  readonly attempts: number;
  readonly firstAgeMs: number;
  readonly lastAgeMs: number;
  /** The streak has this many more failed slices than served ones. */
  readonly lead: number;
}

type Counts = OutcomeSlice['counts'];

/**
 * Returns the streak that goes on now. Opening and exchange are evaluated apart, so that connections which ask nothing, such
 * as scans and idle ones, hide no missing answers.
 *
 * @param excused These outcomes are normal here, as `silent` is for a port that never answers.
 */
export function findStreak(
  slices: readonly OutcomeSlice[],
  excused: readonly FailedOutcome[] = [],
): Streak | undefined {
  // Two executors may have counted in the same seconds. Group by start time: the last outcomes of consecutive slices can be
  // close together, so grouping by those would merge the slices in some reads and not in others.
  const merged = Array.from(
    groupBy(slices, ({ ageMs, startAgeMs = ageMs }) => Math.floor(startAgeMs / SLICE_MS)).values(),
    (same) => ({
      ageMs: Math.min(...same.map(({ ageMs }) => ageMs)),
      counts: same.map(({ counts }) => counts as Record<string, number>).reduce(addCounts),
    }),
  ).sort((a, b) => a.ageMs - b.ageMs);
  const find = (failed: readonly FailedOutcome[], countServed: (counts: Counts) => number) =>
    findInStage(
      merged,
      failed.filter((outcome) => !excused.includes(outcome)),
      countServed,
    );
  const opening = find(FAILED_OPENINGS, ({ connected = 0 }) => connected);
  const exchange = find(FAILED_EXCHANGES, ({ connected = 0, answered = 0, reset = 0 }) =>
    excused.includes('silent') ? Math.max(0, connected - reset) : answered,
  );
  return (exchange?.lead ?? 0) > (opening?.lead ?? 0) ? exchange : opening;
}

/**
 * Each slice has one vote, because refused clients retry much faster than served ones ask. The streak begins where the
 * votes since then have their greatest lead.
 */
function findInStage(
  newestFirst: readonly OutcomeSlice[],
  failed: readonly FailedOutcome[],
  countServed: (counts: Counts) => number,
): Streak | undefined {
  const slices = newestFirst
    .map(({ ageMs, counts }) => ({
      ageMs,
      counts,
      failures: sumOf(failed, (outcome) => counts[outcome]),
      served: countServed(counts),
    }))
    .filter(({ failures, served }) => failures + served > 0);
  let [votes, lead, length] = [0, 0, 0];
  for (const [at, { failures, served }] of slices.entries()) {
    votes += Math.sign(failures - served);
    if (votes > lead) [lead, length] = [votes, at + 1];
    if (votes <= lead - SEPARATING_SLICES) break;
  }
  const streak = slices.slice(0, length);
  const failures = sumOf(streak, (slice) => slice.failures);
  if (failures < FAILURES_MIN) return undefined;
  const lastAgeMs = streak.find((slice) => slice.failures > slice.served)?.ageMs ?? 0;
  if (lastAgeMs > OVER_MS[streak[0]?.served ? 'served' : 'idle']) return undefined;
  const total = (outcome: FailedOutcome) => sumOf(streak, ({ counts }) => counts[outcome]);
  return {
    outcome: failed.reduce((a, b) => (total(b) > total(a) ? b : a)),
    failures,
    attempts: failures + sumOf(streak, ({ served }) => served),
    firstAgeMs: streak.at(-1)?.ageMs ?? 0,
    lastAgeMs,
    lead,
  };
}

/** Adds up the streaks of several nodes, each of which may have seen only a few of the clients. */
export const joinStreaks = (streaks: readonly Streak[]): Streak =>
  streaks.reduce((a, b) => ({
    outcome: (b.failures > a.failures ? b : a).outcome,
    failures: a.failures + b.failures,
    attempts: a.attempts + b.attempts,
    firstAgeMs: Math.max(a.firstAgeMs, b.firstAgeMs),
    lastAgeMs: Math.min(a.lastAgeMs, b.lastAgeMs),
    lead: a.lead + b.lead,
  }));

/** A burst of failures, as in a restart or a scan, is no outage. */
export const isLasting = ({ firstAgeMs, lastAgeMs, lead }: Streak, spanMsMin = LASTING.ms) =>
  lead >= LASTING.lead && firstAgeMs - lastAgeMs >= spanMsMin;
