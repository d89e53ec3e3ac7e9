import {
  LATENCY_BOUNDS_MS,
  RECENT_REQUESTS_MS,
  type RequestCounts,
  type ServiceRequests,
} from '../../../health/problems/wire/node-report.ts';
import { StrayFilter } from '../../../model/outcomes.ts';
import {
  type ErrorCounts,
  type ErrorInterval,
  INTERVAL_MS,
  INTERVALS_MAX,
  type WatchedUpdate,
} from '../wire/error-counts.ts';
import type { LoggedRequest } from './access-log.ts';
import { FailedRequests } from './failed-requests.ts';

const REMEMBERED_MAX = 128;
const CLIENTS_MIN = 2;

class Tally {
  readonly counts: RequestCounts = { '2xx': 0, '3xx': 0, '4xx': 0, '5xx': 0, unanswered: 0 };
  readonly latency = [...LATENCY_BOUNDS_MS, Infinity].map(() => 0);
  latencySumMs = 0;
  denied = 0;
  /** This many of the `5xx` were the proxy's refusals, or went to a client that repeats a request which has not worked lately. */
  excused = 0;

  add({ status, durationMs }: LoggedRequest, isExcused: boolean): void {
    this.counts[classifyStatus(status)]++;
    if (status === 403 || status === 429) this.denied++;
    if (isExcused) this.excused++;
    // The duration of a WebSocket is no latency.
    if (status === undefined || status === 101) return;
    const bucket = LATENCY_BOUNDS_MS.findLastIndex((boundMs) => boundMs < durationMs) + 1;
    this.latency[bucket] = (this.latency[bucket] ?? 0) + 1;
    this.latencySumMs += durationMs;
  }
}

function classifyStatus(status: number | undefined): keyof RequestCounts {
  if (status === undefined) return 'unanswered';
  return status < 300 ? '2xx' : status < 400 ? '3xx' : status < 500 ? '4xx' : '5xx';
}

/** Has at least the last `REMEMBERED_MAX` distinct keys, and at most twice as many. */
class RememberedKeys {
  #newer = new Set<string>();
  #older = new Set<string>();

  has(key: string): boolean {
    return this.#newer.has(key) || this.#older.has(key);
  }

  add(key: string): void {
    if (this.#newer.add(key).size < REMEMBERED_MAX) return;
    this.#older = this.#newer;
    this.#newer = new Set();
  }
}

const intervalAt = (atMs: number) => Math.floor(atMs / INTERVAL_MS);

/** Counts one service's requests through the proxy of one node. All times are those of a monotonic clock. */
export class RequestCounter {
  readonly total = new Tally();
  readonly replayable = new FailedRequests();
  readonly #strays = new StrayFilter(CLIENTS_MIN);
  /** The service itself last answered at this time. The proxy may have made a 4xx or 5xx. */
  answeredAtMs = -Infinity;
  /** Only intervals with requests have an entry. */
  readonly #intervals = new Map<number, Tally>();
  readonly #working = new RememberedKeys();
  readonly #failed = new RememberedKeys();
  /** The counts before an update are kept, because the update may outlast the intervals and the leader. */
  #baseline: Pick<ErrorCounts, 'update' | 'before'> | undefined;

  add(request: LoggedRequest, endMs: number): void {
    const { status = 0, client, method, path } = request;
    const target = `${method} ${path}`;
    const isError = status >= 500;
    const isRepeated =
      isError && !this.#working.has(target) && this.#failed.has(`${client} ${target}`);
    if (isError) this.#failed.add(`${client} ${target}`);
    if (status > 0 && status < 400) {
      this.#working.add(target);
      this.answeredAtMs = Math.max(this.answeredAtMs, endMs);
    }
    const isExcused = isRepeated || (isError && request.isRefusal === true);
    if (isError && !isExcused) this.replayable.add(request, endMs);
    this.total.add(request, isExcused);
    this.#open(intervalAt(endMs)).add(request, isExcused);
  }

  /** Notes the client, and returns whether it is turned away alone. A limit is meant for a client that was served before. */
  isStray({ status, client, isRefusal }: LoggedRequest, endMs: number): boolean {
    if (status === 429) return !this.#strays.addFailure(`limited ${client}`, endMs);
    if (status === 403 && isRefusal) return !this.#strays.addFailure(client, endMs);
    this.#strays.addServed(client, endMs);
    return false;
  }

  sumRecent(nowMs: number): Omit<ServiceRequests, 'service' | 'stalled'> {
    const tallies = this.#list(nowMs - RECENT_REQUESTS_MS, nowMs).flatMap((one) => one ?? []);
    const sum = (read: (tally: Tally) => number) => tallies.reduce((n, one) => n + read(one), 0);
    const { counts, latency } = new Tally();
    for (const key of Object.keys(counts) as (keyof RequestCounts)[])
      counts[key] = sum((one) => one.counts[key]);
    return {
      counts,
      denied: sum((one) => one.denied),
      latency: latency.map((_, bucket) => sum((one) => one.latency[bucket] ?? 0)),
    };
  }

  /** Excused errors count for the old tasks and not for the new ones, so they never cause a rollback. */
  countErrors({ update, ageMs, runningMs }: WatchedUpdate, nowMs: number): ErrorCounts {
    if (this.#baseline?.update !== update) {
      const before = this.#list(-Infinity, nowMs - ageMs - INTERVAL_MS);
      this.#baseline = { update, before: before.map((one) => toErrors(one, 0)) };
    }
    const after = this.#list(nowMs - runningMs, nowMs).map((one) => toErrors(one, one?.excused));
    return { ...this.#baseline, after };
  }

  #open(interval: number): Tally {
    const known = this.#intervals.get(interval);
    if (known !== undefined) return known;
    for (const old of this.#intervals.keys())
      if (Math.abs(interval - old) >= INTERVALS_MAX) this.#intervals.delete(old);
    const tally = new Tally();
    this.#intervals.set(interval, tally);
    return tally;
  }

  /** Returns the intervals that begin after `fromMs` and not after `toMs`, the newest first. */
  #list(fromMs: number, toMs: number): (Tally | undefined)[] {
    const last = intervalAt(toMs);
    const length = Math.min(last - intervalAt(fromMs), INTERVALS_MAX);
    return Array.from({ length }, (_, age) => this.#intervals.get(last - age));
  }
}

function toErrors(tally: Tally | undefined, ignored = 0): ErrorInterval {
  if (tally === undefined) return { requests: 0, errors: 0 };
  const requests = Object.values(tally.counts).reduce((a, b) => a + b);
  return { requests, errors: tally.counts['5xx'] - ignored };
}
