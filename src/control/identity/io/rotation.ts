import { createPrivateKey, type X509Certificate } from 'node:crypto';
import { assert } from '../../../base/assert.ts';
import { attempt } from '../../../base/attempt.ts';
import { SwarmError } from '../../../model/swarm-error.ts';
import type { ExternalCa } from '../../../model/swarm-model.ts';
import type { GivenRoot } from '../../../model/swarm-requests.ts';
import { certificatesOf, publicKeyOf } from '../../transport/certificates.ts';
import { pemBlocks } from '../../wire/pem.ts';
import { cancelRotation } from '../core/ca-state.ts';
import type { CaState } from '../wire/ca-state.ts';
import { type Authority, createAuthority, crossSign } from './authority.ts';
import { canSign, loadX509 } from './x509.ts';

export interface RotationRequest {
  readonly atMs: number;
  /** The new `CAConfig.ForceRotate`. */
  readonly forceRotate: number;
  /** The new root CA; generated if absent. */
  readonly given?: GivenRoot | undefined;
}

/**
 * Starts the rotation to a new root CA. Replaces a rotation in progress; the current root CA as `given` cancels it.
 *
 * @throws SwarmError `SWARM_INVALID`, `SWARM_UNSUPPORTED` if the given root CA cannot be used.
 */
export async function startRotation(state: CaState, request: RotationRequest): Promise<CaState> {
  const { atMs, forceRotate, given } = request;
  const current = { ...state, forceRotate };
  const next = given === undefined ? await createAuthority(atMs) : await givenRoot(given, atMs);
  if (sameCertificate(next.caPem, state.rootPem)) return cancelRotation(current);
  const { rotation } = state;
  if (rotation !== undefined && sameCertificate(next.caPem, rotation.rootPem)) return current;
  const by: Authority = { caPem: state.rootPem, caKeyPem: state.rootKeyPem };
  return {
    ...current,
    rotation: {
      rootPem: next.caPem,
      rootKeyPem: next.caKeyPem,
      crossSignedPem: await crossSign(by, next.caPem),
      startedAtMs: atMs,
    },
  };
}

/**
 * Returns the nodes without a certificate of the new root CA. When there is none, `finishRotation` is due.
 * @param nodes All nodes, including those that are down.
 */
export function listUnrotated(
  state: CaState,
  nodes: readonly { readonly nodeId: string; readonly issuerPublicKey: string }[],
): string[] {
  const [root] = certificatesOf(state.rotation?.rootPem ?? '') ?? [];
  assert(root !== undefined, 'a rotation is in progress');
  const wanted = publicKeyOf(root);
  return nodes.filter((node) => node.issuerPublicKey !== wanted).map(({ nodeId }) => nodeId);
}

/**
 * External CAs (cfssl) accept only PKCS #10 requests, which nodes do not create.
 * @throws SwarmError `SWARM_UNSUPPORTED` unless the list is empty.
 */
export function refuseExternalCas(externalCas: readonly ExternalCa[]): void {
  if (externalCas.length > 0) throw withoutKey();
}

function withoutKey(): SwarmError {
  return new SwarmError(
    { code: 'SWARM_UNSUPPORTED' },
    'external CAs are not supported: provide the key of the CA, too, or let the swarm generate a CA',
  );
}

function sameCertificate(a: string, b: string): boolean {
  const [first, second] = [certificatesOf(a)?.[0], certificatesOf(b)?.[0]];
  return first !== undefined && second !== undefined && first.raw.equals(second.raw);
}

/** Checks that all TLS peers will accept certificates of the given root CA, also in later rotations. */
async function givenRoot(given: GivenRoot, atMs: number): Promise<Authority> {
  const certificates = certificatesOf(given.certPem) ?? [];
  const [root] = certificates;
  if (root === undefined) throw unusable('is not a PEM certificate');
  if (certificates.length > 1) throw unusable('cannot contain multiple certificates');
  if (given.keyPem === undefined || given.keyPem.trim() === '') throw withoutKey();
  const reason =
    (await constraintOf(root)) ?? periodOf(root, atMs) ?? keyProblemOf(root, given.keyPem);
  if (reason !== undefined) throw unusable(reason);
  const caKeyPem = createPrivateKey(given.keyPem).export({ format: 'pem', type: 'pkcs8' });
  return { caPem: pemBlocks(given.certPem).join(''), caKeyPem: caKeyPem.toString() };
}

function unusable(reason: string): SwarmError {
  return new SwarmError({ code: 'SWARM_INVALID' }, `the desired CA certificate ${reason}`);
}

async function constraintOf(root: X509Certificate): Promise<string | undefined> {
  if (!root.ca) return 'is not a CA certificate';
  if (!root.checkIssued(root) || !root.verify(root.publicKey)) return 'is not a root certificate';
  const x509 = await loadX509();
  const parsed = new x509.X509Certificate(root.raw);
  if (parsed.getExtension(x509.SubjectKeyIdentifierExtension) === null)
    return 'has no subject key identifier';
  // The next rotation cross-signs the new root CA with this one.
  if (parsed.getExtension(x509.BasicConstraintsExtension)?.pathLength === 0)
    return 'may not sign another CA (its path length is 0)';
  return undefined;
}

function periodOf(root: X509Certificate, atMs: number): string | undefined {
  if (atMs >= Date.parse(root.validTo)) return 'has expired';
  return atMs < Date.parse(root.validFrom) ? 'is not valid yet' : undefined;
}

function keyProblemOf(root: X509Certificate, keyPem: string): string | undefined {
  const key = attempt(() => createPrivateKey(keyPem));
  if (key === undefined)
    return 'came with a key that cannot be read (it must be PEM, without a passphrase)';
  if (!canSign(key)) return 'has a key that is neither ECDSA (P-256, P-384, P-521) nor RSA';
  return root.checkPrivateKey(key) ? undefined : 'does not match the key';
}
