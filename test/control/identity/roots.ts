import { KeyObject, webcrypto } from 'node:crypto';
import type { GivenRoot } from '../../../src/model/swarm-requests.ts';
import { DAY_MS } from './world.ts';

export const NOW_MS = Date.now();

interface RootOptions {
  readonly curve?: string;
  readonly rsaBits?: number;
  readonly isCa?: boolean;
  readonly pathLength?: number;
  readonly keyId?: boolean;
  readonly fromMs?: number;
  readonly toMs?: number;
  readonly issuer?: string;
}

/** Creates a root CA as a user would supply it. */
export async function rootOf(
  options: RootOptions = {},
): Promise<Required<GivenRoot> & { keyPem: string }> {
  await import('reflect-metadata');
  const x509 = await import('@peculiar/x509');
  const { curve = 'P-256', rsaBits, isCa = true, pathLength, keyId = true } = options;
  const algorithm =
    rsaBits === undefined
      ? { name: 'ECDSA', namedCurve: curve, hash: 'SHA-256' }
      : {
          name: 'RSASSA-PKCS1-v1_5',
          hash: 'SHA-256',
          modulusLength: rsaBits,
          publicExponent: Uint8Array.of(1, 0, 1),
        };
  const keys = (await webcrypto.subtle.generateKey(algorithm as webcrypto.EcKeyGenParams, true, [
    'sign',
    'verify',
  ])) as webcrypto.CryptoKeyPair;
  const certificate = await x509.X509CertificateGenerator.create({
    subject: 'CN=our own CA, O=Us',
    issuer: options.issuer ?? 'CN=our own CA, O=Us',
    publicKey: keys.publicKey,
    signingKey: keys.privateKey,
    signingAlgorithm: algorithm,
    notBefore: new Date(options.fromMs ?? NOW_MS - DAY_MS),
    notAfter: new Date(options.toMs ?? NOW_MS + 30 * DAY_MS),
    extensions: [
      new x509.BasicConstraintsExtension(isCa, pathLength, true),
      ...(keyId ? [await x509.SubjectKeyIdentifierExtension.create(keys.publicKey)] : []),
    ],
  });
  const keyPem = KeyObject.from(keys.privateKey).export({ format: 'pem', type: 'pkcs8' });
  return { certPem: `${certificate.toString('pem')}\n`, keyPem: keyPem.toString() };
}
