import {
  createHash,
  createPrivateKey,
  createPublicKey,
  diffieHellman,
  type KeyObject,
  sign,
  verify,
} from 'node:crypto';

const KEY_BYTES = 32;
const FIELD_PRIME = 2n ** 255n - 19n;

/** @param seed Ed25519 private key, 32 bytes. */
export function privateKeyOf(seed: Uint8Array): KeyObject {
  return createPrivateKey({ key: seed, format: 'raw-private', asymmetricKeyType: 'ed25519' });
}

/** The public key, 32 bytes. */
export function rawPublicKeyOf(seed: Uint8Array): Buffer {
  return createPublicKey(privateKeyOf(seed)).export({ format: 'raw-public' });
}

const publicKeyOf = (key: Uint8Array, asymmetricKeyType: 'ed25519' | 'x25519'): KeyObject =>
  createPublicKey({ key, format: 'raw-public', asymmetricKeyType });

/** Returns the SubjectPublicKeyInfo of a public key of 32 bytes, in DER. */
export function spkiOf(rawPublicKey: Uint8Array): Buffer {
  return publicKeyOf(rawPublicKey, 'ed25519').export({ format: 'der', type: 'spki' });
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
  const key = publicKeyOf(rawPublicKey, 'ed25519');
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
  const privateKey = createPrivateKey({
    key: scalar,
    format: 'raw-private',
    asymmetricKeyType: 'x25519',
  });
  return (other) => {
    if (other.length !== KEY_BYTES) return undefined;
    try {
      return diffieHellman({ privateKey, publicKey: publicKeyOf(montgomeryOf(other), 'x25519') });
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
