/** Chooses the leader's next step. The rows have all that a rate limit needs, and `IssuanceMemory` only paces harmless requests. */
import type {
  AccountRow,
  CertificateRow,
  HeldAccount,
  NameCheck,
} from '../../../../control/wire/certificate-model.ts';
import { isRefusedByIssuer } from '../../../../model/https/acme-values.ts';
import { type AccountView, listRetired } from './accounts.ts';
import {
  dueTimeMs,
  endOf,
  HOUR_MS,
  keepCounted,
  longest,
  MINUTE_MS,
  type OrderBackoff,
  type RateLimitWait,
  waitAfterFailure,
  waitForAccount,
  waitForName,
} from './limits.ts';
import { type Delay, nextQueryMs, type RenewalInfoMemory } from './renewal-info.ts';

export interface AcmeView extends AccountView {
  /** This value changes with the settings. It is stored, so it does not reveal them. */
  readonly settingsId: string;
  /** Services need certificates for these names. */
  readonly names: readonly string[];
  readonly account: AccountRow | undefined;
  readonly rows: ReadonlyMap<string, CertificateRow>;
}

/** A new leader starts without any of this. */
export interface IssuanceMemory {
  /** The leader has last read the directory, and with it the issuer's clock, at this time and with these settings. */
  connected?: { readonly atMs: number; readonly settingsId: string };
  readonly checkedAtMs: Map<string, number>;
  readonly polled: Map<string, Delay>;
  readonly renewalInfo: RenewalInfoMemory;
}

export type AcmeStep =
  | { readonly kind: 'connect' }
  | { readonly kind: 'deactivate'; readonly retired: HeldAccount }
  | { readonly kind: 'check'; readonly rows: readonly CertificateRow[] }
  | { readonly kind: 'place' | 'advance' | 'query' | 'remove'; readonly row: CertificateRow }
  | { readonly kind: 'wait'; readonly untilMs: number };

const BACKOFFS = {
  issuer: { firstMs: 5_000, maxMs: 15 * MINUTE_MS },
  openOrder: { firstMs: 2_000, maxMs: HOUR_MS },
  newOrder: { firstMs: 15_000, maxMs: 6 * HOUR_MS },
  // These orders will probably fail, and must leave room for one that follows the user's correction.
  despiteCheck: { firstMs: 20 * MINUTE_MS, maxMs: 6 * HOUR_MS },
} as const satisfies Record<string, OrderBackoff>;

/** The leader may see less than the issuer, so it orders after these times although its check fails. */
const GRACE_MS: Readonly<Record<NameCheck['verdict'], number>> = {
  reached: 0,
  silent: 20_000,
  unresolved: 5 * MINUTE_MS,
  foreign: 5 * MINUTE_MS,
  'no-proxy': Infinity,
};

/** A check and the issuer's time are at most this old when an order is placed. */
const FRESH_MS = MINUTE_MS;
const RECHECK_MS = 10 * MINUTE_MS;
/** The monotonic clock stands still while a host is suspended, so the leader asks for the time again. */
const RECONNECT_MS = 6 * HOUR_MS;
/** A series of orders pauses after this time for the checks that have failed, because their problems may be over. */
const ORDERING_MS_MAX = 10_000;
const CHECKS_MAX = 32;
const UNUSED_MAX = 256;

export const rowOf = ({ rows }: AcmeView, name: string): CertificateRow =>
  rows.get(name) ?? { name, revision: 0, requests: 0, orders: [] };

/** Returns what a failure of the row, or else of the account, records of its circumstances. */
export function circumstancesOf({ settings, settingsId, rows }: AcmeView, row?: CertificateRow) {
  const requests = row?.requests ?? rows.values().reduce((sum, one) => sum + one.requests, 0);
  return { directory: settings.directory, cause: `${settingsId} ${requests}` };
}

/** An order of another issuer or account cannot be resumed. */
export const hasOpenOrder = ({ account }: AcmeView, { order }: CertificateRow) =>
  order !== undefined && order.accountUrl === account?.registration?.url;

export const waitForIssuer = (view: AcmeView, nowMs: number): RateLimitWait =>
  waitAfterFailure(view.account?.failure, circumstancesOf(view), BACKOFFS.issuer, nowMs);

/** Returns how long the next request for a name must wait. `ofAccount` is the result of `waitForAccount`. */
export function waitForOrder(
  view: AcmeView,
  row: CertificateRow,
  ofAccount: RateLimitWait,
  nowMs: number,
): RateLimitWait {
  const { check, failure, issued, requests } = row;
  const circumstances = circumstancesOf(view, row);
  const after = (backoff: OrderBackoff) => waitAfterFailure(failure, circumstances, backoff, nowMs);
  if (hasOpenOrder(view, row)) return after(BACKOFFS.openOrder);
  const limits = longest(ofAccount, waitForName(row, view.settings.directory, nowMs));
  if (check === undefined) return longest(limits, after(BACKOFFS.newOrder));
  if (check.verdict === 'reached') {
    const isCorrected = failure !== undefined && check.sinceMs > failure.atMs;
    return longest(limits, after(isCorrected ? { firstMs: 0, maxMs: 0 } : BACKOFFS.newOrder));
  }
  const isRequested = requests > (issued?.requests ?? 0) && check.verdict !== 'no-proxy';
  const gracePeriodMs = GRACE_MS[check.verdict];
  const untilMs =
    gracePeriodMs === Infinity ? Infinity : endOf(check.sinceMs, gracePeriodMs, nowMs);
  return longest(limits, after(BACKOFFS.despiteCheck), { untilMs: isRequested ? 0 : untilMs });
}

/** A failing check is repeated soon at first, because a new proxy is ready within seconds. */
function checkIntervalMs({ check }: CertificateRow, isDue: boolean, nowMs: number): number {
  if (!isDue && check?.hasPassed !== true) return Infinity;
  if (check?.verdict === 'reached') return RECHECK_MS;
  return Math.min(Math.max((nowMs - (check?.sinceMs ?? nowMs)) / 4, 1_000), MINUTE_MS);
}

/** An unused row goes when no limit counts its orders, and its certificate has expired or is among too many. */
function findRemovable({ names, rows }: AcmeView, nowMs: number): CertificateRow | undefined {
  const used = new Set(names);
  const expiryOf = ({ issued }: CertificateRow) => issued?.notAfterMs ?? 0;
  return rows
    .values()
    .filter(({ name }) => !used.has(name))
    .toArray()
    .sort((a, b) => expiryOf(b) - expiryOf(a))
    .find(
      (row, rank) =>
        (rank >= UNUSED_MAX || expiryOf(row) < nowMs) &&
        keepCounted(row.orders, nowMs).length === 0 &&
        (row.failure?.retryAfterMs ?? 0) < nowMs,
    );
}

export function planStep(view: AcmeView, memory: IssuanceMemory, nowMs: number): AcmeStep {
  const { settings, account } = view;
  const names = view.names.filter((name) => !isRefusedByIssuer(name, settings.directory));
  let untilMs = Infinity;
  const hasCome = (atMs: number) => {
    if (atMs > nowMs) untilMs = Math.min(untilMs, atMs);
    return atMs <= nowMs;
  };
  for (const retired of listRetired(account)) {
    const circumstances = { ...circumstancesOf(view), directory: retired.directory };
    const waits = [retired.failure, account?.failure].map((failure) =>
      waitAfterFailure(failure, circumstances, BACKOFFS.issuer, nowMs),
    );
    if (hasCome(longest(...waits).untilMs)) return { kind: 'deactivate', retired };
  }
  if (names.length === 0 || settings.fault !== undefined) return { kind: 'wait', untilMs };
  const isIssuerFree = hasCome(waitForIssuer(view, nowMs).untilMs);
  const { connected } = memory;
  // Without the issuer's time, no stored time can be evaluated.
  if (connected?.settingsId !== view.settingsId || account?.registration === undefined)
    return isIssuerFree ? { kind: 'connect' } : { kind: 'wait', untilMs };
  const isOld = hasCome(endOf(connected.atMs, RECONNECT_MS, nowMs));
  if (isIssuerFree && (isOld || account.failure !== undefined)) return { kind: 'connect' };

  const ofAccount = waitForAccount(view.rows.values(), settings.directory, nowMs);
  const urgent: CertificateRow[] = [];
  const routine: CertificateRow[] = [];
  let placeable: CertificateRow | undefined;
  let queryable: CertificateRow | undefined;
  for (const name of names) {
    const row = rowOf(view, name);
    const isDue = hasCome(dueTimeMs(row, settings));
    if (!isDue && isIssuerFree && hasCome(nextQueryMs(memory.renewalInfo, name, nowMs)))
      queryable ??= row;
    const mayAsk =
      isDue && isIssuerFree && hasCome(waitForOrder(view, row, ofAccount, nowMs).untilMs);
    if (isDue && hasOpenOrder(view, row)) {
      const { atMs, delayMs = 0 } = memory.polled.get(name) ?? {};
      if (mayAsk && hasCome(endOf(atMs, delayMs, nowMs))) return { kind: 'advance', row };
      continue;
    }
    const checkedAtMs = row.check && memory.checkedAtMs.get(name);
    const intervalMs = checkIntervalMs(row, isDue, nowMs);
    if (mayAsk && endOf(checkedAtMs, FRESH_MS, nowMs) > nowMs) placeable ??= row;
    else if (mayAsk || (intervalMs < Infinity && hasCome(endOf(checkedAtMs, intervalMs, nowMs))))
      (isDue ? urgent : routine).push(row);
  }
  const lastCheckMs = ({ name }: CertificateRow) => memory.checkedAtMs.get(name) ?? 0;
  urgent.sort((a, b) => lastCheckMs(a) - lastCheckMs(b));
  const failing = urgent.filter(({ check }) => check !== undefined && check.verdict !== 'reached');
  const newestCheckMs = Math.max(0, ...memory.checkedAtMs.values());
  if (failing.length > 0 && endOf(newestCheckMs, ORDERING_MS_MAX, nowMs) <= nowMs)
    return { kind: 'check', rows: failing.slice(0, CHECKS_MAX) };
  if (placeable !== undefined)
    return endOf(connected.atMs, FRESH_MS, nowMs) > nowMs
      ? { kind: 'place', row: placeable }
      : { kind: 'connect' };
  const rows = [...urgent, ...routine].slice(0, CHECKS_MAX);
  if (rows.length > 0) return { kind: 'check', rows };
  if (queryable !== undefined) return { kind: 'query', row: queryable };
  const row = findRemovable(view, nowMs);
  return row === undefined ? { kind: 'wait', untilMs } : { kind: 'remove', row };
}
