/** The certificate of a host name, as `GET /shoal/v1/certificates` describes it. It has no key. Times are Unix times. */
export interface CertificateStatus {
  readonly name: string;
  /** The URL of an ACME directory, or `own` for a certificate from the user's secrets. */
  readonly issuer: string;
  /** These times are absent while the name has no certificate. */
  readonly notBeforeMs?: number;
  readonly notAfterMs?: number;
  readonly renewAtMs?: number;
  /** The leader is trying to get a new certificate. */
  readonly isDue: boolean;
  /** The last attempt has failed. With `isOfIssuer` the reason concerns all names. With `isFinal` the leader does not try. */
  readonly failure?: {
    readonly reason: string;
    readonly isOfIssuer: boolean;
    readonly isFinal?: true;
  };
  /** The leader's check does not find the swarm's proxy under the name. */
  readonly unreached?: {
    readonly verdict: 'no-proxy' | 'unresolved' | 'foreign' | 'silent';
    readonly detail: string;
    readonly sinceMs: number;
  };
  /** The next attempt waits until this time. */
  readonly nextAttemptMs?: number;
  /** This rate limit causes the wait, and a user's request does not end it. */
  readonly limit?: string;
}

/** An account of an earlier key, whose deactivation the issuer has not confirmed yet. */
export interface PendingDeactivation {
  readonly issuer: string;
  /** The swarm orders its certificates from this issuer. */
  readonly isInUse: boolean;
  /** The last attempt has failed for this reason. */
  readonly reason?: string;
}

/** The answer of `POST /shoal/v1/certificates/rotate`. */
export interface AccountRotation {
  /** These names get a new certificate. */
  readonly names: readonly string[];
  readonly pending: readonly PendingDeactivation[];
}

/** An entry in the response of `POST /shoal/v1/certificates/revoke`. */
export interface Revocation {
  readonly name: string;
  /** The issuer has confirmed this many revocations. */
  readonly revoked: number;
  /** Why a certificate that should be revoked is still valid. */
  readonly error?: string;
}

/** A renewal begins when a third of the lifetime or more is left, so it has failed for long when only this share remains. */
const EXPIRY_SHARE = 1 / 6;
const EXPIRY_NOTICE_MS_MAX = 30 * 86_400_000;

/** Returns the time from which the expiry is near. The alert `ShoalHostCertificateExpires` has the same rule. */
export function expiryNoticeMs(notBeforeMs: number, notAfterMs: number): number {
  return notAfterMs - Math.min((notAfterMs - notBeforeMs) * EXPIRY_SHARE, EXPIRY_NOTICE_MS_MAX);
}
