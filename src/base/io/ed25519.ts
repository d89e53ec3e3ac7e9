import {
  createHash,
  createPrivateKey,
  createPublicKey,
  diffieHellman,
  type KeyObject,
  sign,
  verify,
} from 'node:crypto';

/** Prefixes of PKCS #8 and SubjectPublicKeyInfo for Ed25519 (RFC 8410); 32 bytes of key follow. */
const PRIVATE_PREFIX = Buffer.from('302e020100300506032b657004220420', 'hex');
const PUBLIC_PREFIX = Buffer.from('302a300506032b6570032100', 'hex');
/** Prefix of PKCS #8 for X25519. */
const X25519_PRIVATE_PREFIX = Buffer.from('302e020100300506032b656e04220420', 'hex');
const KEY_BYTES = 32;
const FIELD_PRIME = 2n ** 255n - 19n;

/** @param seed Ed25519 private key, 32 bytes. */
export function privateKeyOf(seed: Uint8Array): KeyObject {
  return createPrivateKey({
    key: Buffer.concat([PRIVATE_PREFIX, seed]),
    format: 'der',
    type: 'pkcs8',
  });
}

/** The public key, 32 bytes. */
export function rawPublicKeyOf(seed: Uint8Array): Buffer {
  const spki = createPublicKey(privateKeyOf(seed)).export({ format: 'der', type: 'spki' });
  return spki.subarray(PUBLIC_PREFIX.length);
}

export function spkiOf(rawPublicKey: Uint8Array): Buffer {
  return Buffer.concat([PUBLIC_PREFIX, rawPublicKey]);
}

export const SIGNATURE_BYTES = 64;

export type Signer = (message: Uint8Array) => Buffer;
export type Verifier = (message: Uint8Array, signature: Uint8Array) => boolean;

export function signerOf(seed: Uint8Array): Signer {
  const key = privateKeyOf(seed);
  return (message) => sign(null, message, key);
}

/** Never throws: a malformed key or signature verifies nothing. */
export function verifierOf(rawPublicKey: Uint8Array): Verifier {
  if (rawPublicKey.length !== KEY_BYTES) return () => false;
  const jwk = { kty: 'OKP', crv: 'Ed25519', x: Buffer.from(rawPublicKey).toString('base64url') };
  const key = createPublicKey({ key: jwk, format: 'jwk' });
  return (message, signature) =>
    signature.length === SIGNATURE_BYTES && verify(null, message, key, signature);
}

/**
 * X25519 between two Ed25519 keys, as libsodium converts them.
 *
 * @returns The secret that only this key's owner and the other know; `undefined` if the other key is invalid.
 */
export function keyAgreement(seed: Uint8Array): (publicKey: Uint8Array) => Buffer | undefined {
  const scalar = createHash('sha512').update(seed).digest().subarray(0, KEY_BYTES);
  const key = Buffer.concat([X25519_PRIVATE_PREFIX, scalar]);
  const privateKey = createPrivateKey({ key, format: 'der', type: 'pkcs8' });
  return (other) => {
    if (other.length !== KEY_BYTES) return undefined;
    const jwk = { kty: 'OKP', crv: 'X25519', x: montgomeryOf(other).toString('base64url') };
    try {
      return diffieHellman({ privateKey, publicKey: createPublicKey({ key: jwk, format: 'jwk' }) });
    } catch {
      // OpenSSL refuses points of small order.
      return undefined;
    }
  };
}

/** u = (1 + y) / (1 - y), RFC 7748 §4.1. The input is public, so the time may depend on it. */
function montgomeryOf(publicKey: Uint8Array): Buffer {
  const y = BigInt.asUintN(255, BigInt(`0x${Buffer.from(publicKey).reverse().toString('hex')}`));
  let u = 1n + y;
  let power = 2n * FIELD_PRIME + 1n - y;
  for (let exponent = FIELD_PRIME - 2n; exponent > 0n; exponent >>= 1n) {
    if (exponent & 1n) u = (u * power) % FIELD_PRIME;
    power = (power * power) % FIELD_PRIME;
  }
  return Buffer.from(u.toString(16).padStart(2 * KEY_BYTES, '0'), 'hex').reverse();
}
