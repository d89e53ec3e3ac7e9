import type { PathReport } from './carrier.js';

const REPEAT_MS = 60_000;
/** Round trips between idle threads vary by this much. */
const RTT_NOISE_MS = 1;

/** Drops the reports that only repeat that a path works, because each report wakes the main thread. */
export class ReportFilter {
  readonly #last = new WeakMap<
    PathReport['peer'],
    { facts: string; rttMs: number; atMs: number }
  >();

  passes({ peer, rttMs = -Infinity, ...rest }: PathReport, nowMs: number): boolean {
    const facts = JSON.stringify(rest);
    const last = this.#last.get(peer);
    const isSame = last?.facts === facts && Math.abs(rttMs - last.rttMs) < RTT_NOISE_MS;
    if (isSame && rest.state === 'working' && nowMs - last.atMs < REPEAT_MS) return false;
    this.#last.set(peer, { facts, rttMs, atMs: nowMs });
    return true;
  }
}
