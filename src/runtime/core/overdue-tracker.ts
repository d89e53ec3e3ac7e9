/** Turns the polls of an unready task into the facts that a ruling needs. */
import type { Predecessor } from '../../model/readiness.ts';
import type { Evidence } from '../../model/readiness-evidence.ts';
import type { OverdueFacts } from '../../model/updates/overdue.ts';
import { doesBetter, isWarmingUp, isWorse, type Lack } from './readiness.ts';

/** How long an observation counts: a measurement of the task's activity, or a failure of the previous task. */
export const OBSERVATION_MS = 30_000;

function classify(lack: Lack): OverdueFacts['symptom'] {
  if (lack.kind !== 'response' || lack.answer === 'silent' || isWarmingUp(lack.answer))
    return 'starting';
  if (lack.reference !== undefined && !isWorse(lack.answer, lack.reference)) return 'starting';
  return lack.answer === 500 ? 'internalError' : 'otherError';
}

export class OverdueTracker {
  readonly #predecessor: Predecessor | undefined;
  #erringSinceMs: number | undefined;
  #bothFailedAtMs = -Infinity;
  #activity: { readonly isWorking: boolean; readonly atMs: number } | undefined;

  constructor(predecessor: Predecessor | undefined) {
    this.#predecessor = predecessor;
  }

  /** @param evidence `undefined` unless the latest request for it has succeeded. */
  observe(lack: Lack, evidence: Evidence | undefined, ageMs: number): OverdueFacts {
    const symptom = classify(lack);
    this.#erringSinceMs = symptom === 'starting' ? undefined : (this.#erringSinceMs ?? ageMs);
    const previous = this.#compare(lack, evidence);
    if (previous === 'fails') this.#bothFailedAtMs = ageMs;
    // An outdated "working" is safe to keep until the next measurement, but an outdated "idle" is not.
    if (this.needsMeasurement(ageMs) && !this.#activity?.isWorking) this.#activity = undefined;
    return {
      symptom,
      // After the outage of a shared dependency, the new task may recover later than the old one.
      previous: ageMs - this.#bothFailedAtMs < OBSERVATION_MS ? 'fails' : previous,
      ageMs: Math.floor(ageMs),
      erringMs: Math.floor(ageMs - (this.#erringSinceMs ?? ageMs)),
      ...(this.#activity && { isWorking: this.#activity.isWorking }),
    };
  }

  needsMeasurement(ageMs: number): boolean {
    return ageMs - (this.#activity?.atMs ?? -Infinity) >= OBSERVATION_MS;
  }

  onMeasured(isWorking: boolean, ageMs: number): void {
    this.#activity = { isWorking, atMs: ageMs };
  }

  #compare(lack: Lack, evidence: Evidence | undefined): OverdueFacts['previous'] {
    if (evidence === undefined) return 'unknown';
    const { previous } = evidence;
    if (previous === undefined) return 'none';
    if (doesBetter(previous, lack)) return previous.isRunning ? 'serves' : 'stopped';
    if (previous.isRunning) return previous.sample ? 'fails' : 'unknown';
    // The last probe of a stopping task gets little time, so a slow site may have no sample.
    return !previous.sample && this.#predecessor?.answersWell ? 'stopped' : 'none';
  }
}
