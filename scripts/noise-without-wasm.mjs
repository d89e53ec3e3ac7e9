// Stands in the bundle for the two WebAssembly packages of libp2p's noise, whose compilation takes 3 MiB (ADR 25). Short
// messages then use Node's cipher, as long ones do.
import { nodeCrypto } from '../node_modules/@libp2p/noise/dist/src/crypto/index.js';

/** @typedef {(key: Uint8Array, nonce: Uint8Array, text: Uint8Array, ad: Uint8Array) => unknown} Cipher */

export const newInstance = () => {};

/** @param {Uint8Array} data */
export const digest = (data) => nodeCrypto.hashSHA256(data);

export class ChaCha20Poly1305 {
  /** @type {Cipher} */
  seal = (key, nonce, text, ad) => nodeCrypto.chaCha20Poly1305Encrypt(text, nonce, ad, key);
  /** @type {Cipher} */
  open = (key, nonce, text, ad) => nodeCrypto.chaCha20Poly1305Decrypt(text, nonce, ad, key);
}
