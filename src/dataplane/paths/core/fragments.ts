import { dropOldest } from '../../../base/collections.ts';
import { FRAGMENT_HEADER_BYTES, type Fragment } from '../wire/messages.ts';

/** This many incomplete messages are kept, for all peers together. A further one replaces the oldest. */
const PENDING_MAX = 128;
const PENDING_MS_MAX = 5000;
/** The largest frame with its headers. */
export const PATH_MESSAGE_BYTES_MAX = 66_000;

/** Splits a message into fragments of at most `bytesMax` when encoded. Many networks drop IP fragments (RFC 8900). */
export function fragmentsOf(message: Buffer, id: number, bytesMax: number): Fragment[] {
  const count = Math.ceil(message.length / (bytesMax - FRAGMENT_HEADER_BYTES));
  const size = Math.ceil(message.length / count);
  return Array.from({ length: count }, (_, index) => ({
    kind: 'fragment',
    id,
    index,
    count,
    body: message.subarray(index * size, (index + 1) * size),
  }));
}

interface Pending {
  readonly parts: Buffer[];
  readonly startedMs: number;
  missing: number;
  bytes: number;
}

/** Reassembles messages from fragments, which may arrive out of order or duplicated. */
export class Reassembly {
  readonly #pending = new Map<string, Pending>();

  /** Keeps the fragment's body. @returns The message, if it is complete. */
  add(peer: string, { id, index, count, body }: Fragment, nowMs: number): Buffer | undefined {
    const key = `${peer} ${id} ${count}`;
    let pending = this.#pending.get(key);
    if (pending === undefined || nowMs - pending.startedMs > PENDING_MS_MAX) {
      dropOldest(this.#pending, PENDING_MAX - 1);
      pending = { parts: [], startedMs: nowMs, missing: count, bytes: 0 };
      this.#pending.set(key, pending);
    }
    if (
      index >= count ||
      index in pending.parts ||
      pending.bytes + body.length > PATH_MESSAGE_BYTES_MAX
    )
      return undefined;
    pending.parts[index] = body;
    pending.bytes += body.length;
    pending.missing -= 1;
    if (pending.missing > 0) return undefined;
    this.#pending.delete(key);
    return Buffer.concat(pending.parts);
  }
}
