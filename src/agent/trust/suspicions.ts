import type { ClaimKind } from '../../model/trust.ts';

/** An honest node and the managers can disagree for this long, because their messages take different paths. */
const SETTLE_MS = 5000;

type Report = (
  kind: ClaimKind,
  nodeId: string,
  isCurrent: () => boolean,
  isExcused?: () => boolean,
) => void;

/** Delays the report of a rejected claim until it cannot be explained by a race. The claim is rejected meanwhile. */
export class Suspicions {
  readonly #report: Report;
  readonly #settleMs: number;
  readonly #timers = new Map<string, NodeJS.Timeout>();

  constructor(report: Report, settleMs = SETTLE_MS) {
    this.#report = report;
    this.#settleMs = settleMs;
  }

  /** Each kind and node has one open suspicion at a time, which limits the rate of reports. */
  raise(
    kind: ClaimKind,
    nodeId: string,
    isConfirmed: () => boolean,
    isExcused?: () => boolean,
  ): void {
    const key = `${kind} ${nodeId}`;
    if (this.#timers.has(key)) return;
    const settle = () => {
      if (isConfirmed()) this.#report(kind, nodeId, isConfirmed, isExcused);
      this.#timers.delete(key);
    };
    this.#timers.set(key, setTimeout(settle, this.#settleMs).unref());
  }

  close(): void {
    for (const timer of this.#timers.values()) clearTimeout(timer);
  }
}
