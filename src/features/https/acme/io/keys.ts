/** Keys and chains of ACME. */
import {
  createHash,
  createPrivateKey,
  createPublicKey,
  generateKeyPairSync,
  X509Certificate,
} from 'node:crypto';
import { readAuthorityKeyId } from '../../../../control/identity/index.ts';
import { pemBlocks } from '../../../../control/wire/pem.ts';

/** A row of the store has room for this. Chains of public issuers have 3 to 6 kB. */
const CHAIN_CHARS_MAX = 32_768;

export interface Chain {
  readonly chainPem: string;
  readonly notBeforeMs: number;
  readonly notAfterMs: number;
}

/** The members are in the order in which RFC 7638 §3.2 hashes them. */
export function jwkOf(keyPem: string): object {
  const { crv, kty, x, y } = createPublicKey(keyPem).export({ format: 'jwk' });
  return { crv, kty, x, y };
}

/** Every issuer must accept an account's key on P-256 (RFC 8555 §6.2). Let's Encrypt recommends P-384 for certificates. */
const CURVES = { account: 'P-256', certificate: 'P-384' } as const;

export type KeyUse = keyof typeof CURVES;

export function generateKey(use: KeyUse): { readonly keyPem: string; readonly thumbprint: string } {
  const { privateKey: keyPem } = generateKeyPairSync('ec', {
    namedCurve: CURVES[use],
    publicKeyEncoding: { type: 'spki', format: 'pem' },
    privateKeyEncoding: { type: 'pkcs8', format: 'pem' },
  });
  const thumbprint = createHash('sha256')
    .update(JSON.stringify(jwkOf(keyPem)))
    .digest('base64url');
  return { keyPem, thumbprint };
}

/** Returns the identifier of RFC 9773 §4.1, or `undefined` if the certificate does not name its issuer's key. */
export async function identifyCertificate(chainPem: string): Promise<string | undefined> {
  const { raw, serialNumber } = new X509Certificate(chainPem);
  const keyId = await readAuthorityKeyId(raw).catch(() => undefined);
  const digits = serialNumber.length % 2 === 0 ? serialNumber : `0${serialNumber}`;
  // In DER, a positive integer whose first bit is set begins with a zero byte.
  const serial = /^[89A-F]/i.test(digits) ? `00${digits}` : digits;
  return (
    keyId && [keyId, serial].map((hex) => Buffer.from(hex, 'hex').toString('base64url')).join('.')
  );
}

/** Returns the chain, or why a proxy could not serve it. One such chain would make Caddy refuse its whole configuration. */
export function readChain(text: string, name: string, keyPem: string): Chain | string {
  if (text.length > CHAIN_CHARS_MAX) return 'it is too long';
  try {
    const chain = pemBlocks(text).map((block) => new X509Certificate(block));
    const [leaf] = chain;
    if (leaf === undefined) return 'it is not in PEM format';
    if (leaf.checkHost(name, { subject: 'never' }) === undefined) return 'it is for another name';
    if (!leaf.checkPrivateKey(createPrivateKey(keyPem))) return 'it is for another key';
    const [notBeforeMs, notAfterMs] = [Date.parse(leaf.validFrom), Date.parse(leaf.validTo)];
    if (!(notBeforeMs < notAfterMs)) return 'it is never valid';
    return { chainPem: chain.join(''), notBeforeMs, notAfterMs };
  } catch {
    return 'it is damaged';
  }
}
