/** This file reads a user's certificate and key from the files that issuers and tools hand out. */

import { type KeyObject, X509Certificate } from 'node:crypto';
import { createSecureContext } from 'node:tls';
import { attempt } from '../../../base/attempt.ts';
import { errorMessage } from '../../../base/error.ts';
import { BLOCKS_MAX, readKey, splitBlocks } from '../../../model/io/key-files.ts';

const NAMED_MAX = 4;
/** Go's TLS server signs with these. */
const KEY_TYPES = ['rsa', 'prime256v1', 'secp384r1', 'secp521r1', 'ed25519'];

export interface OwnCertificate {
  /** The chain and the key are encoded anew, so they hold no other text of the user. */
  readonly chainPem: string;
  readonly keyPem: string;
  readonly notBeforeMs: number;
  readonly notAfterMs: number;
  /** The DNS names among its subject alternative names, in lower case. */
  readonly names: readonly string[];
}

/** Takes PEM in any order, and DER. @returns A fault with its remedy, if the files are not a certificate with its key. */
export function readOwnCertificate(files: readonly Buffer[]): OwnCertificate | string {
  const blocks = files.flatMap(splitBlocks);
  if (blocks.length > BLOCKS_MAX)
    return `there are more than ${BLOCKS_MAX} certificates and keys: give only the name's own chain`;
  if (blocks.some(({ isEncrypted }) => isEncrypted))
    return "the key is encrypted: decrypt it with 'openssl pkey -in FILE'";
  const certificates = blocks.flatMap(({ der }) => attempt(() => new X509Certificate(der)) ?? []);
  const keys = blocks.flatMap(({ der }) => readKey(der) ?? []);
  if (certificates.length === 0)
    return "there is no certificate in PEM or DER format: convert a .pfx or .p12 file with 'openssl pkcs12 -nodes -in FILE', and a .p7b file with 'openssl pkcs7 -print_certs -in FILE'";
  if (keys.length === 0)
    return 'there is no private key: append it to the certificate, or name a second secret that holds it';
  for (const key of keys) {
    const leaf = certificates.find((one) => attempt(() => one.checkPrivateKey(key)));
    if (leaf !== undefined) return encode(leaf, certificates, key);
  }
  return 'the private key does not match the certificate: give the key with which it was requested';
}

/** A wildcard stands for one label (RFC 9525 §6.3). */
export function coversHost({ names }: OwnCertificate, host: string): boolean {
  return names.includes(host) || names.includes(host.replace(/^[^.]+\./, '*.'));
}

/** Returns the certificate if it is for the host name, or else a fault. */
export function checkFor(
  host: string,
  certificate: OwnCertificate | string,
): OwnCertificate | string {
  if (typeof certificate === 'string' || coversHost(certificate, host)) return certificate;
  const { names } = certificate;
  const listed = names.slice(0, NAMED_MAX).join(', ') + (names.length > NAMED_MAX ? ', …' : '');
  return `the certificate is for ${listed || 'no DNS name'}: get one with ${host} among its subject alternative names`;
}

function encode(
  leaf: X509Certificate,
  all: readonly X509Certificate[],
  key: KeyObject,
): OwnCertificate | string {
  const type = key.asymmetricKeyDetails?.namedCurve ?? key.asymmetricKeyType ?? '';
  if (!KEY_TYPES.includes(type))
    return `Caddy cannot use a key of the type ${type}: use RSA, or ECDSA with P-256 or P-384`;
  // Each certificate is followed by its issuers. The loop also visits those that it appends.
  const chain = [leaf];
  for (const child of chain)
    for (const one of all)
      if (child.checkIssued(one) && !chain.some(({ raw }) => raw.equals(one.raw))) chain.push(one);
  const chainPem = chain.map((one) => one.toString()).join('');
  const keyPem = key.export({ type: 'pkcs8', format: 'pem' }).toString();
  try {
    createSecureContext({ cert: chainPem, key: keyPem });
  } catch (error) {
    return `TLS cannot use the certificate (${errorMessage(error)}): get a new one`;
  }
  return {
    chainPem,
    keyPem,
    notBeforeMs: Date.parse(leaf.validFrom),
    notAfterMs: Date.parse(leaf.validTo),
    names: (leaf.subjectAltName ?? '')
      .toLowerCase()
      .split(', ')
      .flatMap((name) => /^dns:([\w.*-]+)$/.exec(name)?.[1] ?? []),
  };
}
