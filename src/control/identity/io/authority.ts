import { KeyObject, randomBytes, webcrypto, X509Certificate } from 'node:crypto';
import type { Extension, JsonGeneralName, Name, PublicKeyType } from '@peculiar/x509';
import { assert } from '../../../base/assert.ts';
import { spkiOf } from '../../../base/io/ed25519.ts';
import type { ClusterId, NodeId, NodeRole } from '../../../model/swarm-model.ts';
import { BACKDATE_MS, digestOf, type IssuerFacts } from '../../transport/certificates.ts';
import { joinPem } from '../../wire/pem.ts';
import {
  API_NAME,
  CLIENT_NAME,
  MANAGER_NAME,
  RESTRICTED_NAME,
  WORKER_NAME,
} from '../../wire/protocol.ts';
import { issuerChain, issuingRoot, trustBundle } from '../core/ca-state.ts';
import type { CaState } from '../wire/ca-state.ts';
import { formatJoinToken, joinSecret } from '../wire/token.ts';
import { loadX509, pemOf, signerOf, wholeSeconds, type X509 } from './x509.ts';

const DAY_MS = 86_400_000;
const CA_LIFE_MS = 20 * 365 * DAY_MS;
/** This code cannot run earlier, so a clock that shows an earlier time has not been set yet. */
const EARLIEST_MS = Date.UTC(2026, 0, 1);
const CA_KEY = { name: 'ECDSA', namedCurve: 'P-256' } as const;
const SIGNING = { name: 'ECDSA', hash: 'SHA-256' } as const;
/** RFC 4519 §2.39. */
const UID = '0.9.2342.19200300.100.1.1';

export interface Authority {
  readonly caPem: string;
  /** PKCS #8. */
  readonly caKeyPem: string;
}

/** Creates a root CA: ECDSA P-256, 20 years. One that is created before the clock is set remains valid afterwards. */
export async function createAuthority(atMs: number): Promise<Authority> {
  const x509 = await loadX509();
  const keys = await webcrypto.subtle.generateKey(CA_KEY, true, ['sign', 'verify']);
  const keyId = await x509.SubjectKeyIdentifierExtension.create(keys.publicKey, false, webcrypto);
  const ca = await x509.X509CertificateGenerator.createSelfSigned(
    {
      name: nameOf(x509, [['CN', 'swarm-ca']]),
      keys,
      notBefore: wholeSeconds(atMs - BACKDATE_MS),
      notAfter: wholeSeconds(Math.max(atMs, EARLIEST_MS) + CA_LIFE_MS),
      signingAlgorithm: SIGNING,
      extensions: [
        ...caExtensions(x509),
        keyId,
        new x509.AuthorityKeyIdentifierExtension(keyId.keyId),
      ],
    },
    webcrypto,
  );
  const caKeyPem = KeyObject.from(keys.privateKey).export({ format: 'pem', type: 'pkcs8' });
  return { caPem: pemOf(ca), caKeyPem: caKeyPem.toString() };
}

function caExtensions(x509: X509): Extension[] {
  const { keyCertSign, cRLSign } = x509.KeyUsageFlags;
  return [
    new x509.BasicConstraintsExtension(true, undefined, true),
    new x509.KeyUsagesExtension(keyCertSign | cRLSign, true),
  ];
}

export function initialCaState({ caPem, caKeyPem }: Authority): CaState {
  return { rootPem: caPem, rootKeyPem: caKeyPem, forceRotate: 0 };
}

/**
 * Cross-signs the root CA `caPem` with `by`, so that peers that trust `by` accept it. Valid as long as both
 * root CAs are.
 *
 * @param commonName Replaces the names of both.
 */
export async function crossSign(
  by: Authority,
  caPem: string,
  commonName?: string,
): Promise<string> {
  const x509 = await loadX509();
  const issuer = new x509.X509Certificate(by.caPem);
  const root = new x509.X509Certificate(caPem);
  const name = commonName === undefined ? undefined : nameOf(x509, [['CN', commonName]]);
  const crossSigned = await x509.X509CertificateGenerator.create(
    {
      issuer: name ?? issuer.subjectName,
      subject: name ?? root.subjectName,
      publicKey: root.publicKey,
      notBefore: new Date(Math.max(issuer.notBefore.getTime(), root.notBefore.getTime())),
      notAfter: new Date(Math.min(issuer.notAfter.getTime(), root.notAfter.getTime())),
      ...(await signerOf(by.caKeyPem)),
      extensions: [
        ...caExtensions(x509),
        new x509.SubjectKeyIdentifierExtension(keyIdOf(x509, root)),
        new x509.AuthorityKeyIdentifierExtension(keyIdOf(x509, issuer)),
      ],
    },
    webcrypto,
  );
  return pemOf(crossSigned);
}

/**
 * Returns the root CA's key under another name. No chain leads from the root CA to what this one issues, so a server
 * that trusts the root CA and knows no roles refuses restricted certificates.
 */
function restrictedRoot(root: Pick<CaState, 'rootPem' | 'rootKeyPem'>): Promise<string> {
  const caPem = root.rootPem;
  return crossSign({ caPem, caKeyPem: root.rootKeyPem }, caPem, RESTRICTED_NAME);
}

/** Returns the PEM of the CAs of restricted certificates: one for each root CA of `trustBundle`. */
export async function restrictedRoots(state: CaState): Promise<string> {
  const roots = state.rotation === undefined ? [state] : [state, state.rotation];
  return joinPem(await Promise.all(roots.map(restrictedRoot)));
}

/** The key id from the CA's certificate; RFC 5280 §4.2.1.2 allows several ways to derive it. */
function keyIdOf(x509: X509, ca: InstanceType<X509['X509Certificate']>): string {
  const keyId = ca.getExtension(x509.SubjectKeyIdentifierExtension)?.keyId;
  assert(keyId !== undefined, 'the CA certificate has a subject key identifier');
  return keyId;
}

export interface NodeCertificateRequest {
  readonly nodeId: NodeId;
  readonly clusterId: ClusterId;
  readonly role: NodeRole;
  /** Ed25519, 32 bytes. */
  readonly publicKey: Uint8Array;
  readonly atMs: number;
  readonly lifeMs: number;
}

export interface IssuedNodeCertificate {
  /** The node's certificate and its intermediates. */
  readonly certPem: string;
  /** All root CAs to trust. */
  readonly caPem: string;
}

/** Issues a node certificate from the issuing root CA, with its intermediates appended. */
export async function issueCertificate(
  state: CaState,
  request: NodeCertificateRequest,
): Promise<IssuedNodeCertificate> {
  const { rootPem, rootKeyPem } = issuingRoot(state);
  const leaf = await issueNodeCertificate({ caPem: rootPem, caKeyPem: rootKeyPem }, request);
  return {
    certPem: leaf + issuerChain(state, request.role, request.atMs),
    caPem: trustBundle(state),
  };
}

/**
 * Issues a node certificate: node id as common name, role as organizational unit, cluster id as organization.
 * It expires with the CA certificate, except from that one's last day on: nodes must stay connected to replace it.
 */
export async function issueNodeCertificate(
  authority: Authority,
  request: NodeCertificateRequest,
): Promise<string> {
  const x509 = await loadX509();
  const { nodeId, role } = request;
  const unit = role === 'manager' ? MANAGER_NAME : WORKER_NAME;
  const leftMs = measureLeftMs(authority.caPem, request.atMs);
  return issueLeaf(x509, authority, {
    ...request,
    lifeMs: leftMs > DAY_MS ? Math.min(request.lifeMs, leftMs) : request.lifeMs,
    unit,
    name: nodeId,
    publicKey: new x509.PublicKey(spkiOf(request.publicKey)),
    uses: [x509.ExtendedKeyUsage.serverAuth, x509.ExtendedKeyUsage.clientAuth],
    alternativeNames: [unit, nodeId].map((value) => ({ type: 'dns', value })),
  });
}

const measureLeftMs = (pem: string, atMs: number): number =>
  Date.parse(new X509Certificate(pem).validTo) - atMs;

interface Leaf extends Pick<NodeCertificateRequest, 'clusterId' | 'atMs' | 'lifeMs'> {
  readonly unit: string;
  readonly name: string;
  readonly credentialId?: string;
  readonly publicKey: PublicKeyType;
  readonly uses: string[];
  readonly alternativeNames: JsonGeneralName[] | undefined;
}

async function issueLeaf(x509: X509, authority: Authority, leaf: Leaf): Promise<string> {
  const { atMs, publicKey, alternativeNames } = leaf;
  const ca = new x509.X509Certificate(authority.caPem);
  const certificate = await x509.X509CertificateGenerator.create(
    {
      issuer: ca.subjectName,
      subject: nameOf(x509, [
        ['O', leaf.clusterId],
        ['OU', leaf.unit],
        ['CN', leaf.name],
        ...(leaf.credentialId === undefined ? [] : [[UID, leaf.credentialId] as const]),
      ]),
      notBefore: wholeSeconds(atMs - BACKDATE_MS),
      notAfter: wholeSeconds(atMs + leaf.lifeMs),
      publicKey,
      ...(await signerOf(authority.caKeyPem)),
      extensions: [
        new x509.BasicConstraintsExtension(false, undefined, true),
        new x509.KeyUsagesExtension(x509.KeyUsageFlags.digitalSignature, true),
        await x509.SubjectKeyIdentifierExtension.create(publicKey, false, webcrypto),
        new x509.AuthorityKeyIdentifierExtension(keyIdOf(x509, ca)),
        new x509.ExtendedKeyUsageExtension(leaf.uses),
        ...(alternativeNames ? [new x509.SubjectAlternativeNameExtension(alternativeNames)] : []),
      ],
    },
    webcrypto,
  );
  return pemOf(certificate);
}

export interface ApiCertificateRequest {
  /** A `client` is an admin. */
  readonly use: 'server' | 'client' | 'restricted';
  /** The row of the store that has a client's rights. */
  readonly credentialId?: string;
  readonly clusterId: ClusterId;
  /** Common name. */
  readonly name: string;
  /** DNS names and IP addresses of a server. */
  readonly names: readonly string[];
  readonly addresses: readonly string[];
  readonly atMs: number;
  readonly lifeMs: number;
}

export interface ApiCertificate extends IssuedNodeCertificate {
  /** PKCS #8 of the generated key. */
  readonly keyPem: string;
}

/**
 * Issues a certificate for the Docker API over TCP, with an ECDSA key, which all clients support. Its
 * organizational unit is no node role, so it is not accepted as a node certificate.
 */
export async function issueApiCertificate(
  state: CaState,
  request: ApiCertificateRequest,
): Promise<ApiCertificate> {
  const x509 = await loadX509();
  const root = issuingRoot(state);
  const isRestricted = request.use === 'restricted';
  const caPem = isRestricted ? await restrictedRoot(root) : root.rootPem;
  const keys = await webcrypto.subtle.generateKey(CA_KEY, true, ['sign', 'verify']);
  const isServer = request.use === 'server';
  const names = [
    ...request.names.map((value) => ({ type: 'dns' as const, value })),
    ...request.addresses.map((value) => ({ type: 'ip' as const, value })),
  ];
  const leaf: Leaf = {
    ...request,
    lifeMs: Math.min(request.lifeMs, measureLeftMs(caPem, request.atMs)),
    unit: { server: API_NAME, client: CLIENT_NAME, restricted: RESTRICTED_NAME }[request.use],
    publicKey: keys.publicKey,
    uses: [x509.ExtendedKeyUsage[isServer ? 'serverAuth' : 'clientAuth']],
    alternativeNames: isServer ? names : undefined,
  };
  const certPem = await issueLeaf(x509, { caPem, caKeyPem: root.rootKeyPem }, leaf);
  return {
    certPem: isRestricted ? certPem : certPem + issuerChain(state, 'worker', request.atMs),
    keyPem: KeyObject.from(keys.privateKey).export({ format: 'pem', type: 'pkcs8' }).toString(),
    caPem: trustBundle(state),
  };
}

/** Always uses UTF8String, one of the two encodings that RFC 5280 §4.1.2.4 allows. */
function nameOf(x509: X509, attributes: readonly (readonly [string, string])[]): Name {
  return new x509.Name(attributes.map(([type, value]) => ({ [type]: [{ utf8String: value }] })));
}

/** Subject and public key of the first certificate in `caPem`. */
export async function issuerFacts(caPem: string): Promise<IssuerFacts> {
  const x509 = await loadX509();
  const { raw } = new X509Certificate(caPem);
  const ca = new x509.X509Certificate(raw);
  return {
    subject: Buffer.from(ca.subjectName.toArrayBuffer()).toString('base64'),
    publicKey: Buffer.from(ca.publicKey.rawData).toString('base64'),
  };
}

/** Docker's `TLSInfo`. During a rotation the issuer is already the new root CA. */
export async function publicTrust(state: CaState) {
  const { subject, publicKey } = await issuerFacts(issuingRoot(state).rootPem);
  return {
    rootCaPem: state.rootPem,
    certIssuerSubject: subject,
    certIssuerPublicKey: publicKey,
    rootRotationInProgress: state.rotation !== undefined,
  };
}

/** Generates a join token for the first certificate in `caPem`. */
export function newJoinToken(caPem: string): string {
  const caDigest = digestOf(caPem);
  assert(caDigest !== undefined, 'the CA certificate is valid');
  return formatJoinToken({ caDigest, secret: joinSecret(randomBytes(16)) });
}
