import { createSecretKey, hkdfSync, type KeyObject, randomBytes } from 'node:crypto';
import type * as z from 'zod';
import { AEAD_TAG_BYTES, decryptAead, encryptAead } from '../../../base/io/aead.js';
import { parseJson } from '../../../base/json.js';

const NONCE_BYTES = 12;
const SHAPE = { headerBytes: NONCE_BYTES, authenticatedBytes: 0 };

/** Encrypts secrets for this node's disk: base64 of a random nonce, the AES-256-GCM ciphertext and its tag. */
export class SecretCipher {
  readonly #key: KeyObject;
  /** Assignments are saved after each change, and secrets rarely change. */
  readonly #encrypted = new WeakMap<object, string>();

  /** @param seed The node's private key. */
  constructor(seed: Uint8Array) {
    const key = hkdfSync('sha256', seed, '', 'shoal saved secrets 1', 32);
    this.#key = createSecretKey(Buffer.from(key));
  }

  encrypt(secret: object): string {
    const known = this.#encrypted.get(secret);
    if (known !== undefined) return known;
    const plain = Buffer.from(JSON.stringify(secret));
    const nonce = randomBytes(NONCE_BYTES);
    const message = Buffer.concat([nonce], NONCE_BYTES + plain.length + AEAD_TAG_BYTES);
    encryptAead(message, SHAPE, this.#key, nonce, plain);
    const text = message.toString('base64');
    this.#encrypted.set(secret, text);
    return text;
  }

  /** Returns `undefined` if `text` is damaged or from another node. */
  decrypt<Secret>(text: unknown, schema: z.ZodType<Secret>): Secret | undefined {
    if (typeof text !== 'string') return undefined;
    const message = Buffer.from(text, 'base64');
    if (message.length < NONCE_BYTES + AEAD_TAG_BYTES) return undefined;
    const plain = decryptAead(message, SHAPE, this.#key, message.subarray(0, NONCE_BYTES));
    return plain && schema.safeParse(parseJson(plain.toString())).data;
  }
}
