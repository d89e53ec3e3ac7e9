import type { Evidence } from '../../model/readiness-evidence.ts';

/** The interval is a tenth of the task's age, within these bounds. */
const REFRESH_MS = { min: 2000, max: 60_000 };

/** Resolves to `silent` if the manager did not respond. */
export type RequestEvidence = (withVipUsage: boolean) => Promise<Evidence | 'silent'>;

/** Refreshes one task's evidence in the background, so that a hung old task never delays a working new one. */
export class EvidencePoller {
  readonly #request: RequestEvidence;
  #latest: Evidence | undefined;
  #hasFailed = false;
  #firstMs: number | undefined;
  #nextMs = 0;

  constructor(request: RequestEvidence) {
    this.#request = request;
  }

  /** The evidence, unless the latest request has failed. */
  get current(): Evidence | undefined {
    return this.#hasFailed ? undefined : this.#latest;
  }

  /** Returns the latest evidence. Without any, it is `pending` until `waitMs` after the first request. */
  read(ageMs: number, waitMs: number): Evidence | 'pending' | undefined {
    const isPending = ageMs - (this.#firstMs ?? ageMs) < waitMs;
    return this.#latest ?? (isPending ? 'pending' : undefined);
  }

  refreshIfDue(ageMs: number, withVipUsage: boolean): void {
    if (ageMs < this.#nextMs) return;
    this.#firstMs ??= ageMs;
    this.#nextMs = Infinity;
    void this.#request(withVipUsage).then((answer) => {
      this.#hasFailed = answer === 'silent';
      if (answer !== 'silent') this.#latest = answer;
      this.#nextMs = ageMs + Math.min(Math.max(ageMs / 10, REFRESH_MS.min), REFRESH_MS.max);
    });
  }
}
