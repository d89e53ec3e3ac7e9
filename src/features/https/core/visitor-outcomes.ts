/**
 * Decides which responses of one service count as failures for the list of problems. A status code alone does not
 * tell: an API answers 401, a site may only redirect, and one client may poll a broken path of a healthy site.
 */
import { dropOldest } from '../../../base/collections.ts';
import type { HttpRoute } from '../../../model/https/http-routes.ts';
import {
  EXPECTED_MS,
  type FlowOutcome,
  OUTCOME_WINDOW_MS,
  StrayFilter,
} from '../../../model/outcomes.ts';
import type { LoggedRequest } from './access-log.ts';

const REMEMBERED_MAX = 256;
/** What a wrong host setting or document root gives. Other 4xx are about the client's credentials or request. */
const REJECTIONS = new Set([400, 403, 404, 421]);
const REDIRECTS = new Set([301, 302, 303, 307, 308]);
/** Rejections count for the front page, or for this many other pages: a single one may have been deleted. */
const LOST_PAGES_MIN = 3;
const CLIENTS_MIN = 2;
/** The access log has no `Location`, so a probe follows the redirects after a run of them. */
const LOOP_PROBE = { redirects: 5, intervalMs: 30_000 };

type Request = Pick<LoggedRequest, 'status' | 'client' | 'method' | 'host' | 'path'>;
type Route = Pick<HttpRoute, 'path' | 'trustedProxies'>;

interface Visit {
  readonly client: string;
  /** The method and the URL without its query. */
  readonly page: string;
  readonly isFrontPage: boolean;
  readonly atMs: number;
}

function remember(times: Map<string, number>, key: string, atMs: number): void {
  times.delete(key);
  dropOldest(times.set(key, atMs), REMEMBERED_MAX);
}

export class VisitorOutcomes {
  /** The result of the last probe for a redirect loop. */
  isLooping = false;
  #redirects = 0;
  #probedMs = -Infinity;
  /** When each page last got a 2xx or 304, and when any page did. */
  readonly #servedMs = new Map<string, number>();
  #lastServedMs = -Infinity;
  /** When a client was first rejected at a page since it was last served there. */
  readonly #rejectedMs = new Map<string, number>();
  readonly #clients = new StrayFilter(CLIENTS_MIN);
  readonly #lostPages = new StrayFilter(LOST_PAGES_MIN);
  #lastLostMs = -Infinity;
  /** The first of the latest run of 5xx that one client got for one page, and the last time when another one failed. */
  #firstError: Visit | undefined;
  #lastErrorMs = -Infinity;
  #otherErrorMs = -Infinity;

  /** Returns `undefined` for a request that says nothing about the service's health. */
  classify(
    request: Request,
    route: Route,
    hasHeuristics: boolean,
    atMs: number,
  ): FlowOutcome | undefined {
    const { status, client, method, host, path } = request;
    if (status === undefined) return 'silent';
    const isFrontPage = path === route.path || path === `${route.path}/`;
    const visit = { client, page: `${method} ${host}${path}`, isFrontPage, atMs };
    const isMaintenance = status === 503 && !hasHeuristics;
    if (status >= 500 && !isMaintenance)
      return this.#isStrayError(visit, route) ? undefined : 'error';
    if (status < 300 || status === 304) this.#addServed(visit);
    if (!hasHeuristics) return 'answered';
    if (REDIRECTS.has(status)) {
      this.#redirects++;
      return this.isLooping ? 'looping' : 'answered';
    }
    if (status < 400) return 'answered';
    if (method === 'GET' && REJECTIONS.has(status) && this.#isLostPage(visit)) {
      this.#lastLostMs = atMs;
      return 'rejected';
    }
    // While known pages are rejected, the 4xx of unknown ones must not outvote them.
    return atMs - this.#lastLostMs < OUTCOME_WINDOW_MS ? undefined : 'answered';
  }

  /** Returns whether the caller should now probe the route, and set `isLooping`. */
  takeLoopProbe(nowMs: number): boolean {
    const { redirects, intervalMs } = LOOP_PROBE;
    if (this.#redirects < redirects || nowMs - this.#probedMs < intervalMs) return false;
    this.#redirects = 0;
    this.#probedMs = nowMs;
    return true;
  }

  #addServed({ client, page, isFrontPage, atMs }: Visit): void {
    remember(this.#servedMs, page, atMs);
    this.#lastServedMs = atMs;
    this.#rejectedMs.delete(`${client} ${page}`);
    this.#clients.addServed(client, atMs);
    this.#redirects = 0;
    if (isFrontPage) this.isLooping = false;
  }

  /** Returns whether one client keeps failing at one inner page, while the rest of the site is known to work. */
  #isStrayError(visit: Visit, { trustedProxies }: Route): boolean {
    const { client, page, isFrontPage, atMs } = visit;
    const first = this.#firstError;
    const previousMs = this.#lastErrorMs;
    this.#lastErrorMs = atMs;
    if (first?.client !== client || first.page !== page) {
      this.#firstError = visit;
      this.#otherErrorMs = previousMs;
      return false;
    }
    if (isFrontPage || this.#lastServedMs <= this.#otherErrorMs) return false;
    const workedMs = this.#servedMs.get(page);
    if (workedMs === undefined) return true;
    // The address of a trusted proxy stands for many clients.
    return !trustedProxies && this.#lastServedMs > Math.max(workedMs, first.atMs);
  }

  /** Returns whether a page that used to work is now rejected, and not only for this client. */
  #isLostPage({ client, page, isFrontPage, atMs }: Visit): boolean {
    const servedMs = this.#servedMs.get(page) ?? -Infinity;
    if (atMs - servedMs >= EXPECTED_MS) return false;
    const sinceMs = this.#rejectedMs.get(`${client} ${page}`) ?? atMs;
    remember(this.#rejectedMs, `${client} ${page}`, sinceMs);
    if (servedMs > sinceMs || !this.#clients.addFailure(client, atMs)) return false;
    return isFrontPage || (this.#lostPages.addFailure(page, atMs) && this.#lastServedMs < sinceMs);
  }
}
