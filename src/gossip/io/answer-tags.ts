import { createHmac, randomBytes, timingSafeEqual } from 'node:crypto';
import type { AnswerProofs } from '../core/rounds.ts';
import { NONCE_BYTES, PROOF_BYTES } from '../wire/round.ts';
import { PairKeys } from './pair-keys.ts';

const tagOf = (key: Buffer, nonce: Uint8Array, facts: readonly string[]) =>
  createHmac('sha256', key)
    .update(nonce)
    .update(JSON.stringify(facts))
    .digest()
    .subarray(0, PROOF_BYTES);

/** Proves the answers of rounds with a truncated HMAC-SHA-256, under a key that only the member and the origin have. */
export class AnswerTags extends PairKeys implements AnswerProofs {
  onForged: AnswerProofs['onForged'] = () => {};

  constructor(self: string, seed: Uint8Array) {
    super('shoal round answer 1', self, seed);
  }

  newNonce(): Uint8Array {
    return randomBytes(NONCE_BYTES);
  }

  prove(origin: string, nonce: Uint8Array, facts: readonly string[]): Uint8Array | undefined {
    const keys = this.of(origin);
    return keys && tagOf(keys.send, nonce, facts);
  }

  verify(member: string, nonce: Uint8Array, facts: readonly string[], tag: Uint8Array): boolean {
    const keys = this.of(member);
    return keys !== undefined && timingSafeEqual(tag, tagOf(keys.receive, nonce, facts));
  }
}
