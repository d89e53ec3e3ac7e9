/**
 * Attributes the 5xx responses during one update or rollback to a version (ADR 65).
 *
 * The proxy's counts cover the whole service, so a rise only shows that something fails: the new version, the old one
 * after a migration, or a dependency of both. The update is held until the errors are attributed to a version, first
 * by replaying failed requests against both, and otherwise by a trial with real traffic.
 *
 * "Old" always means the version that is being replaced, also in a rollback.
 */
import type { HoldCause, TrafficFinding } from '../../../model/updates/verdict.ts';
import { type ErrorCounts, type ErrorInterval, INTERVAL_MS } from '../wire/error-counts.ts';
import type { ReplayFailures } from '../wire/replay.ts';
import {
  type ErrorShares,
  failsClearlyMore,
  findErrorRise,
  hasRecovered,
  haveErrorsStopped,
  isStillFailing,
  measureShares,
  shareOf,
  sumAfter,
} from './error-shares.ts';

/** A verdict uses the last `kept` replays. After `initial` ones without a verdict, replaying is inconclusive. */
const REPLAYS = { initial: 4, kept: 8, frequent: 60 };
const REPLAY_PAUSE_MS = { frequent: 2_000, later: 30_000 };
/** A version is worse if it fails twice as many replayed requests as the other, plus this margin against chance. */
const FAILURE_MARGIN = { otherIsClean: 8, otherHasFailed: 14 };
/** Each half of a trial lets the balancers switch, and then counts until `errors` are expected, within these times. */
const TRIAL = { settleMs: 1_500, minMs: 2_000, maxMs: 15_000, errors: 40 };

export interface Observation {
  readonly counts: readonly ErrorCounts[];
  readonly hasOldTasks: boolean;
  /** The old tasks can take all requests for a few seconds. */
  readonly canTrial: boolean;
  /** Roll back if the versions cannot be compared at all. */
  readonly prefersRollback: boolean;
}

type Version = keyof ReplayFailures;
type Trial =
  | { readonly phase: 'old'; readonly fromMs: number }
  | { readonly phase: 'new'; readonly fromMs: number; readonly old: ErrorInterval }
  | { readonly phase: 'done'; readonly worse: Version | undefined };

/** The evidence about one period of errors. */
interface Incident {
  shares: ErrorShares | undefined;
  replays: ReplayFailures[];
  replayCount: number;
  nextReplayMs: number;
  readonly hasFailed: Record<Version, boolean>;
  trial?: Trial;
  /** The most nodes that have sent counts in one round. */
  nodeCount: number;
  /** Since when no client has got an error. */
  quietSinceMs?: number | undefined;
  /** When the latest finished replay began, and whether the new version failed it or the last one with requests. */
  lastReplay?: { readonly atMs: number; readonly hasFailed: boolean };
}

const PROCEED = { action: 'proceed' } as const;
const hold = (cause: HoldCause): TrafficFinding => ({ action: 'hold', cause });

const openIncident = (shares?: ErrorShares): Incident => ({
  shares,
  replays: [],
  replayCount: 0,
  nodeCount: 0,
  nextReplayMs: 0,
  hasFailed: { old: false, new: false },
});

const limitTo = (counts: readonly ErrorCounts[], ageMs: number) =>
  counts.map((one) => ({ ...one, after: one.after.slice(0, Math.max(0, ageMs / INTERVAL_MS)) }));

export class VersionComparison {
  readonly #isRollback: boolean;
  /** Earlier requests are ignored. */
  #sinceMs = -Infinity;
  #incident: Incident | undefined;
  #hadOldTasks = false;

  /** @param start `isHeld` continues the hold of a former leader, whose evidence is lost. */
  constructor(start: { readonly isRollback: boolean; readonly isHeld: boolean }, nowMs: number) {
    this.#isRollback = start.isRollback;
    if (start.isRollback) this.#sinceMs = nowMs;
    if (!start.isHeld) return;
    // The former leader may have been in a trial.
    this.#sinceMs = nowMs + TRIAL.settleMs;
    this.#incident = openIncident();
  }

  /** If a replay is due, returns the callback for its result, which is `undefined` if nothing was replayed. */
  takeReplay(nowMs: number): ((failures: ReplayFailures | undefined) => void) | undefined {
    const incident = this.#incident;
    if (!incident || nowMs < incident.nextReplayMs) return undefined;
    // Without an old task there is nothing to compare, and a replay only confirms a recovery.
    const isComparison = this.#hadOldTasks;
    if (!isComparison && incident.quietSinceMs === undefined) return undefined;
    incident.nextReplayMs = Infinity;
    return (failures) => {
      const count = ++incident.replayCount;
      const pauseMs = REPLAY_PAUSE_MS[count < REPLAYS.frequent ? 'frequent' : 'later'];
      incident.nextReplayMs = nowMs + (count < REPLAYS.initial ? 0 : pauseMs);
      const hasFailed = failures ? failures.new > 0 : incident.lastReplay?.hasFailed === true;
      incident.lastReplay = { atMs: nowMs, hasFailed };
      if (failures === undefined || !isComparison) return;
      incident.replays = [...incident.replays, failures].slice(-REPLAYS.kept);
      incident.hasFailed.old ||= failures.old > 0;
      incident.hasFailed.new ||= failures.new > 0;
    };
  }

  step(seen: Observation, nowMs: number): TrafficFinding {
    // The result of a rollback is evaluated without the errors of the version that it has removed.
    if (this.#isRollback && this.#hadOldTasks && !seen.hasOldTasks) this.#reset(nowMs);
    this.#hadOldTasks = seen.hasOldTasks;
    const counts = limitTo(seen.counts, nowMs - this.#sinceMs);
    if (this.#incident === undefined) {
      const rise = findErrorRise(counts, this.#isRollback);
      if (rise === undefined || hasRecovered(counts, this.#isRollback)) return PROCEED;
      this.#incident = openIncident(rise);
    }
    const incident = this.#incident;
    this.#advanceTrial(incident, seen, nowMs);
    if (incident.trial?.phase === 'old') return hold('trial');
    if (incident.trial?.phase === 'new') return hold('comparing');
    if (hasRecovered(counts, this.#isRollback) || hasEnded(incident, counts, nowMs)) {
      this.#reset(nowMs);
      return PROCEED;
    }
    if (!this.#isRollback) return evaluateUpdate(incident, { ...seen, counts }, nowMs);
    // A rollback is never reverted, and is delayed only by evidence against it.
    if (!seen.hasOldTasks) return hold('restoredFails');
    return findWorse(incident) === 'new' ? hold('restoredIsWorse') : PROCEED;
  }

  #reset(nowMs: number): void {
    this.#incident = undefined;
    this.#sinceMs = nowMs;
  }

  /** The second half restores the routing, so that an outage that ends during the first is not blamed on the update. */
  #advanceTrial(incident: Incident, { counts }: Observation, nowMs: number): void {
    const { trial, shares } = incident;
    if (trial === undefined || trial.phase === 'done') return;
    const ageMs = nowMs - trial.fromMs;
    const sum = sumAfter(limitTo(counts, ageMs));
    const isEnough = sum.requests * (shares?.after ?? 0) >= TRIAL.errors;
    if (ageMs < (isEnough ? TRIAL.minMs : TRIAL.maxMs)) return;
    if (trial.phase === 'old') {
      this.#sinceMs = nowMs + TRIAL.settleMs;
      incident.trial = { phase: 'new', fromMs: this.#sinceMs, old: sum };
      return;
    }
    const isNewWorse = failsClearlyMore(sum, trial.old) && shareOf(sum) > 2 * shareOf(trial.old);
    const worse = isNewWorse ? 'new' : failsClearlyMore(trial.old, sum) ? 'old' : undefined;
    incident.trial = { phase: 'done', worse };
    incident.hasFailed.old ||= trial.old.errors > 0;
  }
}

/**
 * On a quiet site, the error rate takes long to show a recovery, and without traffic it never does. So an incident also
 * ends when the errors have stopped, unless a replay after that still fails on the new version.
 */
function hasEnded(incident: Incident, counts: readonly ErrorCounts[], nowMs: number): boolean {
  incident.nodeCount = Math.max(incident.nodeCount, counts.length);
  // A node that has not responded may be the one whose clients get the errors.
  if (counts.length < incident.nodeCount) return false;
  if (!haveErrorsStopped(counts)) {
    incident.quietSinceMs = undefined;
    return false;
  }
  incident.quietSinceMs ??= nowMs;
  const { lastReplay, nextReplayMs } = incident;
  if (lastReplay && lastReplay.atMs >= incident.quietSinceMs) return !lastReplay.hasFailed;
  if (nextReplayMs !== Infinity) incident.nextReplayMs = nowMs;
  return false;
}

function evaluateUpdate(incident: Incident, seen: Observation, nowMs: number): TrafficFinding {
  const worse = findWorse(incident);
  if (worse === 'old') return PROCEED;
  const isFailing = isStillFailing(seen.counts);
  if (isFailing) incident.shares ??= measureShares(seen.counts);
  const shares = isFailing ? incident.shares : undefined;
  if (shares && worse === 'new' && seen.hasOldTasks) return { action: 'rollback', shares };
  if (seen.hasOldTasks && incident.replayCount < REPLAYS.initial) return hold('comparing');
  if (incident.hasFailed.old && !isOldMostlyClean(incident)) return hold('bothFail');
  if (shares && incident.trial === undefined) {
    if (seen.canTrial) {
      incident.trial = { phase: 'old', fromMs: nowMs + TRIAL.settleMs };
      return hold('trial');
    }
    if (seen.prefersRollback && !incident.hasFailed.old) return { action: 'rollback', shares };
  }
  return hold(seen.hasOldTasks ? 'inconclusive' : 'noOldTask');
}

const countFailures = ({ replays }: Incident, version: Version) =>
  replays.reduce((sum, one) => sum + one[version], 0);

/** A site with background errors fails some replays in the old version too. That alone is no outage. */
const isOldMostlyClean = (incident: Incident) =>
  countFailures(incident, 'new') > 3 * countFailures(incident, 'old');

function findWorse(incident: Incident): Version | undefined {
  const isWorse = (version: Version, other: Version) =>
    countFailures(incident, version) >=
    2 * countFailures(incident, other) +
      FAILURE_MARGIN[incident.hasFailed[other] ? 'otherHasFailed' : 'otherIsClean'];
  if (isWorse('new', 'old')) return 'new';
  if (isWorse('old', 'new')) return 'old';
  return incident.trial?.phase === 'done' ? incident.trial.worse : undefined;
}
