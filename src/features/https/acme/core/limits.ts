/**
 * Decides from the stored rows alone when a name needs a certificate, and how long its order must wait. Every leader
 * therefore comes to the same result. The limits are those of Let's Encrypt, and apply to every issuer.
 */
import { backoffMs } from '../../../../base/backoff.ts';
import type {
  AcmeFailure,
  CertificateRow,
  CountedOrder,
  IssuedCertificate,
} from '../../../../control/wire/certificate-model.ts';
import type { AcmeSettings } from './settings.ts';

export const MINUTE_MS = 60_000;
export const HOUR_MS = 60 * MINUTE_MS;
const WEEK_MS = 7 * 24 * HOUR_MS;
const SHORT_LIFETIME_MS = 10 * 24 * HOUR_MS;
const ACCOUNT_WINDOW_MS = 3 * HOUR_MS;
/** Each window is this much longer than the issuer's, because a request is counted before the issuer gets it. */
const MARGIN_MS = 5 * MINUTE_MS;

const CERTIFICATES_PER_WEEK = 5;
/** Let's Encrypt allows 5 failed validations an hour. */
const FAILURES_PER_HOUR = 4;
/** Let's Encrypt allows an account 300 orders in three hours. */
const ORDERS_PER_ACCOUNT = 250;
const COUNTED_ORDERS_MAX = 64;
const RENEWAL_PERIOD_MS_MIN = 5_000;

/** The next attempt is due at `untilMs`. A user's request does not end a wait that has a `limit`. */
export interface RateLimitWait {
  readonly untilMs: number;
  readonly limit?: string;
}

const NO_WAIT: RateLimitWait = { untilMs: 0 };

export const longest = (...waits: readonly RateLimitWait[]): RateLimitWait =>
  waits.reduce((a, b) => (b.untilMs > a.untilMs ? b : a), NO_WAIT);

/** A clock that was wrong has written such a time, so it must delay nothing. */
const isAhead = (atMs: number, nowMs: number) => atMs > nowMs + HOUR_MS;

/** Returns the end of a delay that began at `sinceMs`, or 0 if it has no credible beginning. */
export const endOf = (sinceMs: number | undefined, delayMs: number, nowMs: number): number =>
  sinceMs === undefined || isAhead(sinceMs, nowMs) ? 0 : sinceMs + delayMs;

/**
 * Returns the time at two thirds of the lifetime, or at half of a short one, as Let's Encrypt advises. It is later if the
 * issuer has backdated the certificate by much.
 */
function regularTimeMs({ notBeforeMs, notAfterMs, obtainedAtMs }: IssuedCertificate): number {
  const lifetimeMs = notAfterMs - notBeforeMs;
  return Math.round(
    Math.max(
      notBeforeMs + lifetimeMs * (lifetimeMs < SHORT_LIFETIME_MS ? 1 / 2 : 2 / 3),
      obtainedAtMs + Math.max((notAfterMs - obtainedAtMs) / 3, RENEWAL_PERIOD_MS_MIN),
    ),
  );
}

/** Returns a time in the issuer's window, unless the regular one is earlier. */
export function renewalTimeMs(issued: IssuedCertificate): number {
  if (issued.renewalWindow === undefined) return regularTimeMs(issued);
  const { startMs, endMs } = issued.renewalWindow;
  // The time should be random (RFC 9773 §4.2), and all managers must choose the same one.
  const share = (issued.obtainedAtMs % 1_000) / 1_000;
  return Math.min(Math.round(startMs + share * (endMs - startMs)), regularTimeMs(issued));
}

/** Returns the time from which the name needs a new certificate. */
export function dueTimeMs(
  { issued, requests }: CertificateRow,
  { directory, profile }: Pick<AcmeSettings, 'directory' | 'profile'>,
): number {
  const isAsOrdered = issued?.directory === directory && issued.profile === profile;
  return isAsOrdered && issued.requests >= requests ? renewalTimeMs(issued) : 0;
}

/** Returns the orders that still count towards a rate limit. */
export function keepCounted(orders: readonly CountedOrder[], nowMs: number): CountedOrder[] {
  const windowOf = ({ isFinalized }: CountedOrder) => (isFinalized ? WEEK_MS : ACCOUNT_WINDOW_MS);
  return orders
    .filter((order) => endOf(order.atMs, windowOf(order) + MARGIN_MS, nowMs) > nowMs)
    .slice(-COUNTED_ORDERS_MAX);
}

/** Returns the time from which fewer than `max` of the orders lie in the window. */
function roomTimeMs(orders: readonly CountedOrder[], max: number, windowMs: number, nowMs: number) {
  if (orders.length < max) return 0;
  const ends = orders.map(({ atMs }) => endOf(atMs, windowMs + MARGIN_MS, nowMs));
  return ends.sort((a, b) => b - a)[max - 1] ?? 0;
}

/** Returns how long the orders of all names delay a new one. */
export function waitForAccount(
  rows: Iterable<CertificateRow>,
  directory: string,
  nowMs: number,
): RateLimitWait {
  const orders = [...rows].flatMap((row) =>
    row.orders.filter((one) => one.directory === directory),
  );
  return {
    untilMs: roomTimeMs(orders, ORDERS_PER_ACCOUNT, ACCOUNT_WINDOW_MS, nowMs),
    limit: `the swarm has placed ${ORDERS_PER_ACCOUNT} orders in three hours`,
  };
}

/** Returns how long the name's own orders delay a new one. */
export function waitForName(row: CertificateRow, directory: string, nowMs: number): RateLimitWait {
  const orders = row.orders.filter((order) => order.directory === directory);
  const finalized = orders.filter(({ isFinalized }) => isFinalized);
  const failed = orders.filter(({ isFinalized }) => !isFinalized);
  const { issued } = row;
  // An issuer whose certificates last less than a week expects their regular renewals besides.
  const isRenewal = issued?.directory === directory && renewalTimeMs(issued) <= nowMs;
  const renewals = isRenewal
    ? Math.floor(WEEK_MS / (regularTimeMs(issued) - issued.obtainedAtMs))
    : 0;
  const perWeek = CERTIFICATES_PER_WEEK + renewals;
  return longest(
    {
      untilMs: roomTimeMs(finalized, perWeek, WEEK_MS, nowMs),
      limit: `the name has had ${perWeek} certificates in a week`,
    },
    {
      untilMs: roomTimeMs(failed, FAILURES_PER_HOUR, HOUR_MS, nowMs),
      limit: `${FAILURES_PER_HOUR} orders for the name have failed in an hour`,
    },
  );
}

export interface OrderBackoff {
  readonly firstMs: number;
  readonly maxMs: number;
}

/** Returns the later of the issuer's `Retry-After` and a back-off that grows fourfold with each failure. */
export function waitAfterFailure(
  failure: AcmeFailure | undefined,
  { directory, cause }: Pick<AcmeFailure, 'directory' | 'cause'>,
  { firstMs, maxMs }: OrderBackoff,
  nowMs: number,
): RateLimitWait {
  if (failure?.directory !== directory || isAhead(failure.atMs, nowMs)) return NO_WAIT;
  const delayMs = backoffMs(firstMs, 2 * (failure.count - 1), maxMs);
  return longest(
    { untilMs: failure.retryAfterMs ?? 0, limit: 'the issuer has asked for this delay' },
    { untilMs: failure.cause === cause ? failure.atMs + delayMs : 0 },
  );
}
