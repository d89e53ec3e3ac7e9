/** Paces the requests for renewal information (RFC 9773 §4.3). A new leader begins by asking about every certificate. */
import type { IssuedCertificate } from '../../../../control/wire/certificate-model.ts';
import { endOf, HOUR_MS, MINUTE_MS } from './limits.ts';

export interface Delay {
  readonly atMs: number;
  readonly delayMs: number;
}

export interface RenewalInfoMemory {
  /** The key is the host name. */
  readonly byName: Map<string, Delay>;
  /** The issuer is down or overloaded, which delays all names. */
  pause?: Delay;
}

/** Let's Encrypt asks for two requests a day or more. */
const INTERVAL_MS = { min: MINUTE_MS, usual: 6 * HOUR_MS, max: 12 * HOUR_MS };
const AFTER_FAILURE_MS = { usual: HOUR_MS, max: 24 * HOUR_MS };

export const delayAfterResponse = (retryAfterMs: number = INTERVAL_MS.usual): number =>
  Math.min(Math.max(retryAfterMs, INTERVAL_MS.min), INTERVAL_MS.max);

export const delayAfterFailure = (retryAfterMs: number = AFTER_FAILURE_MS.usual): number =>
  Math.min(Math.max(retryAfterMs, INTERVAL_MS.min), AFTER_FAILURE_MS.max);

/** An issuer that calls each new certificate overdue must not make the leader use up the week's orders within a minute. */
export const delayAfterIssuance = (
  replaced: IssuedCertificate | undefined,
  nowMs: number,
): number => ((replaced?.renewalWindow?.startMs ?? Infinity) <= nowMs ? INTERVAL_MS.usual : 0);

export const nextQueryMs = (
  { byName, pause }: RenewalInfoMemory,
  name: string,
  nowMs: number,
): number =>
  Math.max(...[byName.get(name), pause].map((one) => endOf(one?.atMs, one?.delayMs ?? 0, nowMs)));
