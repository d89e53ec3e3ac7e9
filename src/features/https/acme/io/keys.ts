/** Keys and chains of ACME. All keys are ECDSA on P-256, which every issuer must accept (RFC 8555 §6.2). */
import {
  createHash,
  createPrivateKey,
  createPublicKey,
  generateKeyPairSync,
  X509Certificate,
} from 'node:crypto';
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

export function generateKey(): { readonly keyPem: string; readonly thumbprint: string } {
  const { privateKey: keyPem } = generateKeyPairSync('ec', {
    namedCurve: 'P-256',
    publicKeyEncoding: { type: 'spki', format: 'pem' },
    privateKeyEncoding: { type: 'pkcs8', format: 'pem' },
  });
  const thumbprint = createHash('sha256')
    .update(JSON.stringify(jwkOf(keyPem)))
    .digest('base64url');
  return { keyPem, thumbprint };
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
