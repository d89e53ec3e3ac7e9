import { quantileOf } from '../../../base/quantile.js';

/** Holds what a run of a scenario has observed. Times are milliseconds since its start. */
export interface Recording {
  readonly requests: RequestSample[];
  readonly writes: RequestSample[];
  readonly steps: StepRecord[];
  readonly changes: RecordedChange[];
}

export interface RequestSample {
  readonly atMs: number;
  readonly tookMs: number;
  /** Id of the node that it was sent to; empty for a fixed URL. */
  readonly node: string;
  /** Absent on success. */
  readonly error?: string | undefined;
}

export interface Window {
  readonly fromMs: number;
  readonly toMs: number;
}

/** The swarm did not count as healthy during this time, for the reason in `text`. */
export interface RecordedWait extends Window {
  readonly text: string;
}

/** A step lasts from the preparation of its faults until the swarm has healed. */
export interface StepRecord extends Window {
  readonly text: string;
  /** The nodes had prepared the faults at this time, and the step took effect. Reports give it as the step's start. */
  readonly startMs: number;
  /** The step's faults and its command were in effect during these windows. */
  readonly bands: readonly (Window & { readonly label: string })[];
  /** Ids of the nodes that it rebooted. */
  readonly rebooted: readonly string[];
  /**
   * The time counts from the end of the step's faults. It is absent for a wait, and infinite if the swarm did not heal.
   */
  readonly healedMs?: number;
  /** These follow each other without a gap from the end of the faults, and make up `healedMs` but for a quick last check. */
  readonly waits: readonly RecordedWait[];
}

export interface RecordedChange {
  readonly atMs: number;
  readonly kind: 'leader.changes' | 'nodes.down' | 'nodes.up' | 'tasks.replaced' | 'writes.lost';
  readonly text: string;
}

/** Omits requests to a node that was rebooting, because a load balancer would not have sent them. */
export function countedRequests({ requests, steps }: Recording): RequestSample[] {
  const outages = steps.filter(({ rebooted }) => rebooted.length > 0);
  return requests.filter(
    ({ atMs, tookMs, node }) =>
      !outages.some(
        ({ fromMs, toMs, rebooted }) =>
          atMs + tookMs >= fromMs && atMs < toMs && rebooted.includes(node),
      ),
  );
}

export const failures = (samples: readonly RequestSample[]) =>
  samples.filter(({ error }) => error !== undefined);

/** `undefined` without samples. */
export function successPercent(samples: readonly RequestSample[]): number | undefined {
  return samples.length === 0
    ? undefined
    : (100 * (samples.length - failures(samples).length)) / samples.length;
}

/** Returns a quantile of the successful samples' latencies. */
export function latencyMs(samples: readonly RequestSample[], quantile: number): number | undefined {
  const sorted = Float64Array.from(
    samples.filter(({ error }) => error === undefined),
    ({ tookMs }) => tookMs,
  ).sort();
  return sorted.length === 0 ? undefined : quantileOf(sorted, quantile);
}

/** Failures with less time between them belong to one outage. */
const OUTAGE_GAP_MS = 1_000;

/** The longest time from the start of a failed sample to the end of the last one that follows without a gap. */
export function outageMs(samples: readonly RequestSample[]): number | undefined {
  let longestMs = 0;
  let fromMs = 0;
  let toMs = -Infinity;
  let hasSucceeded = true;
  for (const { atMs, tookMs, error } of [...samples].sort((a, b) => a.atMs - b.atMs)) {
    if (error !== undefined) {
      if (hasSucceeded && atMs - toMs > OUTAGE_GAP_MS) fromMs = atMs;
      toMs = Math.max(toMs, atMs + tookMs);
      longestMs = Math.max(longestMs, toMs - fromMs);
    }
    hasSucceeded = error === undefined;
  }
  return samples.length === 0 ? undefined : longestMs;
}
