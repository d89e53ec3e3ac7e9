import type { GatewayReport } from '../wire/messages.js';

const RETRY_MS = 250;
const SLOW_RETRY_MS = 1000;
/** The query after five retry intervals, 1.25 s, makes a gateway suspect. Four slow retries later it is down. */
const SUSPECT_QUERIES = 6;
const DOWN_QUERIES = 10;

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
  #unanswered = 0;
  #sentMs = Number.NEGATIVE_INFINITY;

  get liveness(): 'alive' | 'suspect' | 'down' {
    if (this.#unanswered < SUSPECT_QUERIES) return 'alive';
    return this.#unanswered < DOWN_QUERIES ? 'suspect' : 'down';
  }

  get dueMs(): number {
    if (this.#unanswered === 0 || this.liveness === 'down') return this.#sentMs + this.intervalMs;
    return this.#sentMs + (this.liveness === 'alive' ? RETRY_MS : SLOW_RETRY_MS);
  }

  onSent(nowMs: number): void {
    this.#sentMs = nowMs;
    this.#unanswered += 1;
  }

  onReport(report: GatewayReport): void {
    this.report = report;
    this.#unanswered = 0;
  }
}
