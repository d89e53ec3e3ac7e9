import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { DamagedFileError } from '../../../base/damaged-file.ts';
import {
  makePrivateFolder,
  readFileIfAny,
  writeFileAtomic,
} from '../../../base/io/durable-files.ts';
import { privateKeyOf, rawPublicKeyOf } from '../../../base/io/ed25519.ts';
import { KeyedQueue } from '../../../base/io/operation-queue.ts';
import { parseJson } from '../../../base/json.ts';
import type { NodeRole } from '../../../model/swarm-model.ts';
import {
  type CertifiedNode,
  certificatesOf,
  publicKeyOf,
  readNodeCertificate,
  rootsOf,
} from '../../transport/certificates.ts';
import { peerIdOf } from '../core/peer-id.ts';

const SEED_BYTES = 32;
export const IDENTITY_FOLDER = 'identity';

/** A node's private key, which never changes, and its current certificate. */
export interface NodeIdentity extends Omit<CertifiedNode, 'publicKey'> {
  /** Ed25519 private key, 32 bytes, for TLS and libp2p. */
  readonly seed: Uint8Array;
  readonly peerId: string;
  readonly keyPem: string;
  /** The node's certificate and its intermediates. */
  readonly certPem: string;
  /** All trusted root CAs; more than one during a rotation. */
  readonly caPem: string;
}

function certifiedBy(certPem: string, caPem: string): CertifiedNode | undefined {
  const [leaf, ...intermediates] = certificatesOf(certPem) ?? [];
  return leaf && readNodeCertificate(leaf, caPem, intermediates);
}

/** Returns `undefined` if key, certificate and root CAs do not match. */
export function makeIdentity(
  seed: Uint8Array,
  certPem: string,
  caPem: string,
): NodeIdentity | undefined {
  const certified = certifiedBy(certPem, caPem);
  const publicKey = rawPublicKeyOf(seed);
  if (certified === undefined || !publicKey.equals(certified.publicKey)) return undefined;
  const { publicKey: _, ...facts } = certified;
  const keyPem = privateKeyOf(seed).export({ format: 'pem', type: 'pkcs8' }).toString();
  return { ...facts, seed, peerId: peerIdOf(publicKey), keyPem, certPem, caPem };
}

/**
 * Replaces the trusted root CAs by those from the assignments. `undefined` if they do not cover the node's own
 * certificate, which must be renewed first.
 */
export function adoptTrust(identity: NodeIdentity, caPem: string): NodeIdentity | undefined {
  return makeIdentity(identity.seed, identity.certPem, caPem);
}

export function identityPath(dataDir: string): string {
  return join(dataDir, IDENTITY_FOLDER, 'identity.json');
}

/** Encrypts a key for storage. */
export type Wrap = (bytes: Uint8Array) => Uint8Array;
/** Decrypts a stored key; `undefined` if it was encrypted with another key. */
export type Unwrap = (bytes: Uint8Array) => Uint8Array | undefined;

export interface SaveOptions {
  /** Without this, the private key is stored unencrypted. It is read when the write starts. */
  readonly wrap?: Wrap | undefined;
}

/** A renewal and a change of the disk lock both write the file, and neither may undo the other. */
const writes = new KeyedQueue<string>();

/** Saves the identity in one file, so that key and certificate always match. */
export function saveIdentity(
  dataDir: string,
  identity: NodeIdentity,
  options: SaveOptions = {},
): Promise<void> {
  return writes.run(dataDir, () => writeIdentity(dataDir, identity, options));
}

/** Saves the private key again, and keeps the stored certificate, which may be newer than that of `identity`. */
export function rewrapIdentity(
  dataDir: string,
  identity: NodeIdentity,
  options: SaveOptions,
): Promise<void> {
  return writes.run(dataDir, async () => {
    const bytes = await readFileIfAny(identityPath(dataDir));
    const stored = bytes && storedIdentity(bytes);
    const current = stored && makeIdentity(identity.seed, stored.certPem, stored.caPem);
    await writeIdentity(dataDir, current ?? identity, options);
  });
}

async function writeIdentity(
  dataDir: string,
  { seed, certPem, caPem }: NodeIdentity,
  { wrap }: SaveOptions,
): Promise<void> {
  await makePrivateFolder(join(dataDir, IDENTITY_FOLDER));
  const base64 = (bytes: Uint8Array) => Buffer.from(bytes).toString('base64');
  const key = wrap === undefined ? { seed: base64(seed) } : { wrappedSeed: base64(wrap(seed)) };
  const content = { ...key, certPem, caPem };
  await writeFileAtomic(identityPath(dataDir), `${JSON.stringify(content, undefined, 2)}\n`);
}

/** An identity whose private key is still encrypted. */
type LockedIdentity = { readonly locked: true };

export interface IdentityLoadOptions {
  readonly unwrap: Unwrap | undefined;
}

/**
 * Returns `undefined` if the file does not exist.
 * @throws DamagedFileError; Error if the key is encrypted and `options` is absent.
 */
export async function loadIdentity(dataDir: string): Promise<NodeIdentity | undefined>;
export async function loadIdentity(
  dataDir: string,
  options: IdentityLoadOptions,
): Promise<NodeIdentity | LockedIdentity | undefined>;
export async function loadIdentity(
  dataDir: string,
  options?: IdentityLoadOptions,
): Promise<NodeIdentity | LockedIdentity | undefined> {
  const bytes = await readFileIfAny(identityPath(dataDir));
  if (bytes === undefined) return undefined;
  const damaged = (): never => {
    throw new DamagedFileError(identityPath(dataDir));
  };
  const stored = storedIdentity(bytes) ?? damaged();
  const { wrappedSeed, certPem, caPem } = stored;
  const seed = wrappedSeed === undefined ? stored.seed : options?.unwrap?.(wrappedSeed);
  if (seed !== undefined)
    return (seed.length === SEED_BYTES && makeIdentity(seed, certPem, caPem)) || damaged();
  if (certifiedBy(certPem, caPem) === undefined) damaged();
  if (options === undefined) throw new Error('the private key of this node is locked');
  return { locked: true };
}

function storedIdentity(bytes: Buffer) {
  const { seed, wrappedSeed, certPem, caPem } = Object(parseJson(bytes.toString()));
  if (typeof certPem !== 'string' || typeof caPem !== 'string') return undefined;
  if (typeof wrappedSeed === 'string')
    return { certPem, caPem, wrappedSeed: Buffer.from(wrappedSeed, 'base64') };
  return typeof seed === 'string'
    ? { certPem, caPem, seed: Buffer.from(seed, 'base64') }
    : undefined;
}

export async function removeIdentity(dataDir: string): Promise<void> {
  await rm(join(dataDir, IDENTITY_FOLDER), { recursive: true, force: true });
}

/**
 * Time of the next renewal: between 50 and 80 % of the certificate's lifetime, to spread the load.
 *
 * @param fraction The node's random number in [0, 1).
 */
export function renewalAtMs(identity: NodeIdentity, fraction: number): number {
  const lifeMs = identity.expiresAtMs - identity.notBeforeMs;
  return identity.notBeforeMs + lifeMs * (0.5 + 0.3 * fraction);
}

export interface RenewalFacts {
  readonly nowMs: number;
  /** `nowMs` is a manager's time. A certificate that is not valid yet by another clock says only that the clock is slow. */
  readonly isManagerTime?: boolean;
  /** The node's random number in [0, 1) spreads renewals over time: see `renewalAtMs`. */
  readonly fraction: number;
  /** The node's role in the store. */
  readonly role?: NodeRole | undefined;
  /** See `trustBundle`: the last certificate is the root CA that signs. */
  readonly caPem?: string | undefined;
}

/** Returns `undefined` if no renewal is due. */
export function renewalReason(
  identity: NodeIdentity,
  { nowMs, isManagerTime, fraction, role, caPem }: RenewalFacts,
): 'role' | 'root' | 'age' | undefined {
  if (role !== undefined && role !== identity.role) return 'role';
  const signing = rootsOf(caPem ?? '').at(-1);
  if (signing !== undefined && publicKeyOf(signing) !== identity.issuer.publicKey) return 'root';
  if (isManagerTime === true && nowMs < identity.notBeforeMs) return 'age';
  return nowMs >= renewalAtMs(identity, fraction) ? 'age' : undefined;
}
