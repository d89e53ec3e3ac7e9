import { randomBytes, randomInt } from 'node:crypto';
import { Prng } from '../prng.ts';

export const ID_CHARS = 25;

/** A random id in Docker's format: 128 bits as 25 characters of `[0-9a-z]`. */
export function newId<Id extends string>(): Id {
  let value = 0n;
  for (const byte of randomBytes(16)) value = (value << 8n) | BigInt(byte);
  return value.toString(36).padStart(ID_CHARS, '0') as Id;
}

export const newPrng = (): Prng => new Prng(randomInt(2 ** 47));
