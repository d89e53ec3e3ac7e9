import { createSecretKey, hkdfSync, type KeyObject } from 'node:crypto';
import type * as z from 'zod';
import { decryptStored, encryptStored } from '../../../base/io/aead.ts';
import { parseJson } from '../../../base/json.ts';

const NO_AAD = new Uint8Array(0);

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
    return this.#encrypted.getOrInsertComputed(secret, () =>
      encryptStored(this.#key, NO_AAD, Buffer.from(JSON.stringify(secret))).toString('base64'),
    );
  }

  /** Returns `undefined` if `text` is damaged or from another node. */
  decrypt<Secret>(text: unknown, schema: z.ZodType<Secret>): Secret | undefined {
    if (typeof text !== 'string') return undefined;
    const plain = decryptStored(this.#key, NO_AAD, Buffer.from(text, 'base64'));
    return plain && schema.safeParse(parseJson(plain.toString())).data;
  }
}
