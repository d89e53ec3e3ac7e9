/**
 * Keeps one worker from rolling back a service that it does not run (ADR 101).
 *
 * Counts and replay results are only a proxy node's word. A manager's word is enough, and so is that of a node with a task
 * of the service, which could fail the update anyway. If the evidence depends on any other single node, a second proxy
 * must reproduce that node's failed requests.
 */
import type { ErrorCounts } from '../wire/error-counts.ts';
import type { ReplayFailures } from '../wire/replay.ts';
import { findErrorRise } from './error-shares.ts';

export type NodeCounts = ErrorCounts & { readonly nodeId: string };

/** After this many replays that confirm nothing, the accuser is reported and replays become rare. */
const QUICK_REPLAYS = 8;
const LATER_PAUSE_MS = 10_000;
/** The new version must fail twice as many requests as the old one, plus this margin against chance. */
const FAILURE_MARGIN = 4;

/** Returns the node without whose counts the errors have not risen, unless its word is enough. */
export function findSoleAccuser(
  counts: readonly NodeCounts[],
  isBelieved: (nodeId: string) => boolean,
): string | undefined {
  const others = counts.filter(({ nodeId }) => !isBelieved(nodeId));
  const withMost = (series: 'before' | 'after', field: 'requests' | 'errors') =>
    others
      .map((one) => ({
        nodeId: one.nodeId,
        sum: one[series].reduce((sum, at) => sum + at[field], 0),
      }))
      .filter(({ sum }) => sum > 0)
      .sort((a, b) => b.sum - a.sum)[0]?.nodeId;
  // A rise can be invented with errors after the update, or with successes before it.
  return [withMost('after', 'errors'), withMost('before', 'requests')].find(
    (id) => id !== undefined && !findErrorRise(counts.filter(({ nodeId }) => nodeId !== id)),
  );
}

/** The replays by other proxies during one update. */
export class SecondOpinion {
  #recent: readonly ReplayFailures[] = [];
  #count = 0;
  #nextMs = 0;

  get isConfirmed(): boolean {
    const sum = (version: keyof ReplayFailures) =>
      this.#recent.reduce((all, one) => all + one[version], 0);
    return sum('new') >= 2 * sum('old') + FAILURE_MARGIN;
  }

  /** The requests that the accuser names keep succeeding elsewhere. */
  get isContradicted(): boolean {
    return this.#recent.length === QUICK_REPLAYS && this.#recent.every((one) => one.new === 0);
  }

  /** If a replay is due, returns the callback for its result, which is `undefined` if nothing was replayed. */
  takeReplay(nowMs: number): ((failures: ReplayFailures | undefined) => void) | undefined {
    if (nowMs < this.#nextMs) return undefined;
    this.#nextMs = Infinity;
    return (failures) => {
      this.#nextMs = nowMs + (++this.#count < QUICK_REPLAYS ? 0 : LATER_PAUSE_MS);
      if (failures) this.#recent = [...this.#recent, failures].slice(-QUICK_REPLAYS);
    };
  }
}
