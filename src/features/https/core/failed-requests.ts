import { REPLAYABLE, REPLAYED_REQUESTS } from '../wire/replay.ts';
import type { LoggedRequest } from './access-log.ts';

const KEPT_MS = 60_000;

/** Remembers a service's latest failed requests that are safe to repeat (RFC 9110 §9.2.1). */
export class FailedRequests {
  #latest: { readonly request: LoggedRequest; readonly usedMs: number }[] = [];

  add(request: LoggedRequest, endMs: number): void {
    const { method, host, path } = request;
    if (method !== 'GET' && method !== 'HEAD') return;
    if (!REPLAYABLE.path.test(path) || !REPLAYABLE.host.test(host)) return;
    this.#latest = [...this.#latest, { request, usedMs: endMs }].slice(-REPLAYED_REQUESTS);
  }

  /**
   * Duplicates are kept, so that each path is weighted by its share of the errors. Requests do not expire while they are
   * being replayed, because a held update without traffic has nothing else to test a recovery with.
   */
  list(nowMs: number): LoggedRequest[] {
    this.#latest = this.#latest.flatMap(({ request, usedMs }) =>
      nowMs - usedMs < KEPT_MS ? { request, usedMs: nowMs } : [],
    );
    return this.#latest.map(({ request }) => request);
  }
}
