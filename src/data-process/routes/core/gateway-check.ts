import type { GatewayReport } from '../wire/messages.ts';

export const RETRY_MS = 250;
const SLOW_RETRY_MS = 1000;
/** The query after five retry intervals, 1.25 s, makes a gateway suspect. Four slow retries later it is down. */
const SUSPECT_QUERIES = 6;
const DOWN_QUERIES = 10;
const LATE_QUERIES = 3;

/**
 * The health check of one gateway on one network.
 *
 * It counts unanswered queries instead of measuring silence, so a stall of this process does not fail the gateway. Any
 * reply resets the count, whichever query it answers, so a long but steady round trip does not either.
 */
export class GatewayCheck {
  /** The latest report, which is kept while the gateway is silent. */
  report: GatewayReport | undefined;
  intervalMs = 0;
  heardMs = Number.NEGATIVE_INFINITY;
  /** The time of the first reply, or of the latest one that ended an outage. */
  recoveredMs = Number.NEGATIVE_INFINITY;
  #unanswered = 0;
  #sentMs = Number.NEGATIVE_INFINITY;

  get liveness(): 'alive' | 'suspect' | 'down' {
    if (this.#unanswered < SUSPECT_QUERIES) return 'alive';
    return this.#unanswered < DOWN_QUERIES ? 'suspect' : 'down';
  }

  /** True from half a second of silence, well before the gateway is suspect. */
  get isLate(): boolean {
    return this.#unanswered >= LATE_QUERIES;
  }

  get dueMs(): number {
    if (this.#unanswered === 0 || this.liveness === 'down') return this.#sentMs + this.intervalMs;
    return this.#sentMs + (this.liveness === 'alive' ? RETRY_MS : SLOW_RETRY_MS);
  }

  onSent(nowMs: number): void {
    this.#sentMs = nowMs;
    this.#unanswered += 1;
  }

  onReport(report: GatewayReport, nowMs: number): void {
    if (this.report === undefined || this.#unanswered > LATE_QUERIES) this.recoveredMs = nowMs;
    this.heardMs = nowMs;
    this.report = report;
    this.#unanswered = 0;
  }
}
