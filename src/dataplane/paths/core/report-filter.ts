import type { PathReport } from './carrier.ts';

/** Repeats are at least this far apart. The second limit keeps their number from growing with the swarm. */
const REPEAT_MS = { ofPeer: 60_000, ofAny: 15_000 };
/** Round trips between idle threads vary by this much. */
const RTT_NOISE_MS = 1;

/** Drops the reports that only repeat that a path works, because each report wakes the main thread. */
export class ReportFilter {
  readonly #last = new WeakMap<
    PathReport['peer'],
    { facts: string; rttMs: number; atMs: number }
  >();
  #repeatedMs = Number.NEGATIVE_INFINITY;

  passes({ peer, rttMs = -Infinity, ...rest }: PathReport, nowMs: number): boolean {
    const facts = JSON.stringify(rest);
    const last = this.#last.get(peer);
    const isSame = last?.facts === facts && Math.abs(rttMs - last.rttMs) < RTT_NOISE_MS;
    if (isSame && rest.state === 'working') {
      if (nowMs < Math.max(last.atMs + REPEAT_MS.ofPeer, this.#repeatedMs + REPEAT_MS.ofAny))
        return false;
      this.#repeatedMs = nowMs;
    }
    this.#last.set(peer, { facts, rttMs, atMs: nowMs });
    return true;
  }
}
