/**
 * A seal is the last write of each version of an owner's records, and authenticates that whole version (ADR 98).
 *
 *   +-------+--------------------------------+-----------+
 *   | zeros | digest of the other live writes | signature |
 *   +-------+--------------------------------+-----------+
 *       6                  32                      64
 *
 * It is stored and relayed like an ordinary record. The zeros make it an invalid subscription.
 */
import { ByteWriter } from '../../base/bytes.ts';
import type { Delta, DeltaHead } from './record-delta.ts';

/** No attachment or network has this id. */
export const SEAL_KEY = '~';

const DIGEST_OFFSET = 6;
const SIGNATURE_OFFSET = DIGEST_OFFSET + 32;

export interface Seal {
  readonly digest: Uint8Array;
  readonly signature: Uint8Array;
}

export const encodeSeal = ({ digest, signature }: Seal): Uint8Array =>
  Buffer.concat([new Uint8Array(DIGEST_OFFSET), digest, signature]);

/** Returns `undefined` unless the delta ends with a seal. */
export function readSeal({ events, to }: Delta): Seal | undefined {
  const { key, seq, value } = events.at(-1) ?? {};
  if (key !== SEAL_KEY || seq !== to || value === undefined) return undefined;
  return {
    digest: value.subarray(DIGEST_OFFSET, SIGNATURE_OFFSET),
    signature: value.subarray(SIGNATURE_OFFSET),
  };
}

/** The bytes that the owner signs. The label keeps this use of its key apart from others. */
export function sealStatement(head: Omit<DeltaHead, 'from'>, digest: Uint8Array): Uint8Array {
  const writer = new ByteWriter();
  for (const text of ['shoal records 1', head.topic, head.owner]) writer.text8(text);
  writer.u48(head.epoch);
  writer.u48(head.to);
  writer.bytes(digest);
  return writer.finish();
}

/** The bytes of one live write. A seal's digest is the hash of their hashes, in the order of writing. */
export function encodeSealedWrite(key: string, seq: number, value: Uint8Array): Uint8Array {
  const writer = new ByteWriter();
  writer.text8(key);
  writer.u48(seq);
  writer.bytes(value);
  return writer.finish();
}
