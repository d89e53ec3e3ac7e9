import { createPrivateKey, createPublicKey, type KeyObject, webcrypto } from 'node:crypto';
import type { X509Certificate as ParsedCertificate } from '@peculiar/x509';

/** Loaded on demand: it takes 19 MB, and workers do not need it. */
export async function loadX509() {
  // The library needs it while it is loaded.
  await import('reflect-metadata');
  return import('@peculiar/x509');
}

export type X509 = Awaited<ReturnType<typeof loadX509>>;

/** RFC 5280 §4.1.2.5 allows no fractions of seconds. */
export function wholeSeconds(ms: number): Date {
  return new Date(Math.floor(ms / 1_000) * 1_000);
}

export function pemOf(certificate: ParsedCertificate): string {
  return `${certificate.toString('pem')}\n`;
}

const RSA_BITS_MIN = 2_048;
const CURVES: Readonly<Record<string, { readonly namedCurve: string; readonly hash: string }>> = {
  prime256v1: { namedCurve: 'P-256', hash: 'SHA-256' },
  secp384r1: { namedCurve: 'P-384', hash: 'SHA-384' },
  secp521r1: { namedCurve: 'P-521', hash: 'SHA-512' },
};

function algorithmOf(
  key: KeyObject,
): { name: string; hash: string; namedCurve?: string } | undefined {
  const { namedCurve = '', modulusLength = 0 } = key.asymmetricKeyDetails ?? {};
  if (key.asymmetricKeyType === 'rsa' && modulusLength >= RSA_BITS_MIN)
    return { name: 'RSASSA-PKCS1-v1_5', hash: 'SHA-256' };
  const curve = key.asymmetricKeyType === 'ec' ? CURVES[namedCurve] : undefined;
  return curve && { name: 'ECDSA', ...curve };
}

/** Returns true for supported CA keys: ECDSA on a NIST curve, or RSA with at least 2048 bits. */
export function canSign(key: KeyObject): boolean {
  return algorithmOf(key) !== undefined;
}

/** @throws Error unless `canSign` accepts the key. */
export async function signerOf(keyPem: string) {
  const key = createPrivateKey(keyPem);
  const algorithm = algorithmOf(key);
  if (algorithm === undefined) throw new Error('unsupported CA key');
  const { name, hash } = algorithm;
  const pkcs8 = key.export({ format: 'der', type: 'pkcs8' });
  const signingKey = await webcrypto.subtle.importKey('pkcs8', pkcs8, algorithm, false, ['sign']);
  return { signingKey, signingAlgorithm: { name, hash } };
}

/** Returns the key identifier of a certificate's issuer in hexadecimal (RFC 5280 §4.2.1.1), if it has one. */
export async function readAuthorityKeyId(der: Uint8Array): Promise<string | undefined> {
  const x509 = await loadX509();
  return new x509.X509Certificate(new Uint8Array(der)).getExtension(
    x509.AuthorityKeyIdentifierExtension,
  )?.keyId;
}

/** Returns a PKCS #10 request in DER for a host name. It has no common name, which could not hold a long name. */
export async function createSigningRequest(name: string, keyPem: string): Promise<Uint8Array> {
  const x509 = await loadX509();
  const { signingKey: privateKey, signingAlgorithm } = await signerOf(keyPem);
  const spki = createPublicKey(keyPem).export({ format: 'der', type: 'spki' });
  const publicKey = await webcrypto.subtle.importKey('spki', spki, privateKey.algorithm, true, []);
  const request = await x509.Pkcs10CertificateRequestGenerator.create({
    keys: { privateKey, publicKey },
    signingAlgorithm,
    extensions: [new x509.SubjectAlternativeNameExtension([{ type: 'dns', value: name }])],
  });
  return new Uint8Array(request.rawData);
}
