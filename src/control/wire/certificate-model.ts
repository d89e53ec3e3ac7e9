/**
 * The store's rows for certificates of host names (ACME, RFC 8555). They contain private keys, and no API returns them.
 * All times are by the issuer's clock, because its limits and its certificates follow that clock.
 */
import * as z from 'zod';

/** A failed exchange with an issuer. */
export interface AcmeFailure {
  readonly directory: string;
  readonly atMs: number;
  readonly reason: string;
  /** This many attempts have failed in a row. */
  readonly count: number;
  /** The issuer has asked by `Retry-After` not to return before this time. */
  readonly retryAfterMs?: number;
  /** Names the settings and users' requests at that time. Another value ends the back-off, but not `retryAfterMs`. */
  readonly cause: string;
}

/** An account that an issuer has for the swarm's present key, or for an earlier one. */
export interface HeldAccount {
  readonly keyPem: string;
  readonly directory: string;
  readonly url: string;
  /** These roots have verified the issuer. The swarm's label may have changed since. */
  readonly rootPem?: string;
  /** The last attempt to deactivate the account has failed. */
  readonly failure?: AcmeFailure;
}

/** The swarm has one account key, which it uses with every issuer. */
export interface AcmeAccount {
  readonly keyPem: string;
  /** Every proxy answers a challenge with `TOKEN.THUMBPRINT` (RFC 8555 §8.1). The value is public. */
  readonly thumbprint: string;
  readonly registration?: {
    readonly directory: string;
    readonly url: string;
    readonly email?: string;
    /** The key id of the external account binding. */
    readonly bindingId?: string;
  };
  /** The failure concerns the issuer or the account, so it delays all names. */
  readonly failure?: AcmeFailure;
  /** An account of an earlier key stays until its issuer has confirmed its deactivation. */
  readonly held?: readonly HeldAccount[];
}

export interface IssuedCertificate {
  readonly directory: string;
  /** The host's certificate comes first. */
  readonly chainPem: string;
  readonly keyPem: string;
  readonly notBeforeMs: number;
  readonly notAfterMs: number;
  readonly obtainedAtMs: number;
  /** The certificate fulfils this many of the row's `requests`. */
  readonly requests: number;
  readonly profile?: string;
  /** The issuer's latest advice. */
  readonly renewalWindow?: RenewalWindow;
}

/** The issuer asks for a renewal between these times (RFC 9773 §4.2). They are in the past after a revocation. */
export interface RenewalWindow {
  readonly startMs: number;
  readonly endMs: number;
}

/** Nothing is validated or issued until the order is stored. */
export interface OpenOrder {
  /** The order belongs to this account. */
  readonly accountUrl: string;
  readonly keyPem: string;
  readonly url: string;
  readonly placedAtMs: number;
  readonly profile?: string;
}

/** An order as the rate limits count it. It is stored before the request that it counts. */
export interface CountedOrder {
  readonly directory: string;
  /** The time of the order's last step that an issuer may count. */
  readonly atMs: number;
  /** The issuer may have issued a certificate. */
  readonly isFinalized: boolean;
}

/** The leader's check whether a name leads to the swarm's proxy. */
export interface NameCheck {
  /** `foreign`: another server answers. `silent`: no address answers, as behind NAT without hairpin. */
  readonly verdict: 'reached' | 'no-proxy' | 'unresolved' | 'foreign' | 'silent';
  readonly detail: string;
  /** The verdict has been the same since this time. */
  readonly sinceMs: number;
  /** A check has succeeded before, so the leader is able to see the proxy. */
  readonly hasPassed: boolean;
}

export interface CertificateState {
  readonly issued?: IssuedCertificate;
  /** Earlier certificates that are not revoked, without their chains. Their keys sign a revocation. */
  readonly replaced?: readonly IssuedCertificate[];
  readonly order?: OpenOrder;
  /** The oldest comes first, and an open order is the last. */
  readonly orders: readonly CountedOrder[];
  readonly failure?: AcmeFailure;
  readonly check?: NameCheck;
}

export interface AccountRow extends AcmeAccount {
  /** A write names the revision that it replaces, which is 0 for a new row. */
  readonly revision: number;
}

/** The row outlives the name's service, so that a new deployment reuses the certificate. */
export interface CertificateRow extends CertificateState {
  readonly name: string;
  readonly revision: number;
  /** Users have asked this often for a new certificate. A request leaves `revision` unchanged. */
  readonly requests: number;
}

export const assignedCertificateSchema = z.object({
  /** The host name. */
  id: z.string(),
  chainPem: z.string(),
  keyPem: z.string(),
  /** A row with the accounts of a route has another id, and empty strings as its certificate. */
  accounts: z.string().optional(),
  /** The certificate comes from a secret that nodes do not save. */
  isMemoryOnly: z.literal(true).optional(),
});

/** A certificate as a node that runs the proxy receives it. */
export type AssignedCertificate = Readonly<z.output<typeof assignedCertificateSchema>>;
