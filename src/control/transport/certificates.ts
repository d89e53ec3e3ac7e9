import { createHash, X509Certificate } from 'node:crypto';
import { attempt } from '../../base/attempt.ts';
import { dropOldest } from '../../base/collections.ts';
import { splitPair } from '../../base/split-pair.ts';
import type { ClusterId, NodeId, NodeRole } from '../../model/swarm-model.ts';
import { issuerNameOf } from '../wire/der.ts';
import { pemBlocks } from '../wire/pem.ts';
import { MANAGER_NAME, WORKER_NAME } from '../wire/protocol.ts';

/** Intermediates used per chain. */
const INTERMEDIATES_MAX = 8;
/** Cached parsed bundles: the current one and those during a rotation. */
const PARSED_BUNDLES_MAX = 4;
/** Certificates are valid from the past, for nodes with slow clocks. */
export const BACKDATE_MS = 3_600_000;

/** DER of a CA's subject and public key in base64, as in `docker node inspect`. */
export interface IssuerFacts {
  readonly subject: string;
  readonly publicKey: string;
}

/** A verified node certificate. Expiry is not checked. */
export interface CertifiedNode {
  readonly nodeId: NodeId;
  readonly clusterId: ClusterId;
  readonly role: NodeRole;
  /** Ed25519, 32 bytes. */
  readonly publicKey: Buffer;
  readonly notBeforeMs: number;
  readonly expiresAtMs: number;
  readonly issuer: IssuerFacts;
}

/** The certificates in `pem`; `undefined` if there are none or one is invalid. */
export function certificatesOf(pem: string): readonly X509Certificate[] | undefined {
  const certificates = attempt(() => pemBlocks(pem).map((block) => new X509Certificate(block)));
  return certificates?.length ? certificates : undefined;
}

const parsedBundles = new Map<string, readonly X509Certificate[]>();

/** Parses a bundle and caches the result, because all connections are verified against the same few bundles. */
export function rootsOf(caPem: string): readonly X509Certificate[] {
  const roots = parsedBundles.getOrInsertComputed(caPem, () => certificatesOf(caPem) ?? []);
  dropOldest(parsedBundles, PARSED_BUNDLES_MAX);
  return roots;
}

/** SHA-256 of the first certificate's DER, in hex. `undefined` if there is none. */
export function digestOf(pem: string): string | undefined {
  return digestsOf(pem)[0];
}

/** Returns the SHA-256 of each certificate's DER, in hex. */
export function digestsOf(pem: string): readonly string[] {
  return (certificatesOf(pem) ?? []).map(({ raw }) =>
    createHash('sha256').update(raw).digest('hex'),
  );
}

function issuerAmong(certificate: X509Certificate, issuers: readonly X509Certificate[]) {
  return issuers.find(
    (issuer) =>
      issuer.ca && certificate.checkIssued(issuer) && certificate.verify(issuer.publicKey),
  );
}

/**
 * The issuer of `leaf`, if it is a root CA or is signed by one through intermediates. Searches from the roots
 * down, so that only trusted keys are used to verify signatures.
 */
function trustedIssuerOf(
  leaf: X509Certificate,
  intermediates: readonly X509Certificate[],
  roots: readonly X509Certificate[],
): X509Certificate | undefined {
  const trusted = [...roots];
  let rest = intermediates.slice(0, INTERMEDIATES_MAX);
  for (let found = true; found && rest.length > 0;) {
    const [linked, others]: [X509Certificate[], X509Certificate[]] = [[], []];
    for (const one of rest) (issuerAmong(one, trusted) ? linked : others).push(one);
    trusted.push(...linked);
    rest = others;
    found = linked.length > 0;
  }
  return issuerAmong(leaf, trusted);
}

/**
 * Verifies a node certificate, except for its expiry. `undefined` if it is invalid.
 *
 * @param caPem All trusted root CAs.
 * @param intermediates In any order.
 */
export function readNodeCertificate(
  certificate: X509Certificate,
  caPem: string,
  intermediates: readonly X509Certificate[] = [],
): CertifiedNode | undefined {
  try {
    const issuer = trustedIssuerOf(certificate, intermediates, rootsOf(caPem));
    const issuerName = issuerNameOf(certificate.raw);
    if (issuer === undefined || issuerName === undefined) return undefined;
    const subject = new Map(certificate.subject.split('\n').map((line) => splitPair(line, '')));
    const unit = subject.get('OU');
    if (unit !== MANAGER_NAME && unit !== WORKER_NAME) return undefined;
    const spki = certificate.publicKey;
    if (spki.asymmetricKeyType !== 'ed25519') return undefined;
    return {
      nodeId: (subject.get('CN') ?? '') as NodeId,
      clusterId: (subject.get('O') ?? '') as ClusterId,
      role: unit === MANAGER_NAME ? 'manager' : 'worker',
      publicKey: spki.export({ format: 'der', type: 'spki' }).subarray(-32),
      notBeforeMs: Date.parse(certificate.validFrom),
      expiresAtMs: Date.parse(certificate.validTo),
      issuer: {
        subject: Buffer.from(issuerName).toString('base64'),
        publicKey: publicKeyOf(issuer),
      },
    };
  } catch {
    return undefined;
  }
}

/** SubjectPublicKeyInfo, base64. */
export function publicKeyOf(certificate: X509Certificate): string {
  return certificate.publicKey.export({ format: 'der', type: 'spki' }).toString('base64');
}

/** A certificate of a chain as returned by `node:tls`; an empty object if there is none. */
interface ShownCertificate {
  readonly raw?: Uint8Array;
  readonly issuerCertificate?: ShownCertificate;
}

/** A TLS socket, or another authenticated source of a peer certificate. */
export interface ShowsCertificate {
  getPeerCertificate(detailed: true): ShownCertificate | null;
}

/** Verifies the peer's node certificate, except for its expiry. */
export function readPeerCertificate(
  socket: ShowsCertificate,
  caPem: string,
): CertifiedNode | undefined {
  const shown = shownBy(socket);
  return shown && readNodeCertificate(shown.leaf, caPem, shown.intermediates);
}

/**
 * The peer's certificate and its intermediates.
 *
 * Does not use `getPeerX509Certificate`, which removes the chain from the connection: a second call returns no
 * intermediates, and on a client the first of them in place of the peer's certificate.
 */
export function shownBy(
  socket: ShowsCertificate,
): { readonly leaf: X509Certificate; readonly intermediates: X509Certificate[] } | undefined {
  const shown: X509Certificate[] = [];
  try {
    let at = socket.getPeerCertificate(true) ?? undefined;
    while (at?.raw !== undefined && shown.length <= INTERMEDIATES_MAX) {
      shown.push(new X509Certificate(at.raw));
      // A root CA is its own issuer.
      at = at.issuerCertificate === at ? undefined : at.issuerCertificate;
    }
  } catch {
    return undefined;
  }
  const [leaf, ...intermediates] = shown;
  return leaf && { leaf, intermediates };
}
