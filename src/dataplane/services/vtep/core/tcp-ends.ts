/**
 * Decides which segments end a direction of a connection. It is the twin of kernel/bpf/tcp-ends.h.
 *
 * A receiver acts on a reset only at exactly its next sequence number (RFC 5961 §3.2), and on a FIN only when all data
 * before it has arrived. Any other may be stale or forged. `next` follows the highest byte seen, and does not count a
 * FIN.
 */

/** Numbers further than this from the expected one are ignored. */
const WINDOW_BYTES = 1 << 24;

export function isNear(number: number, expected: number): boolean {
  return Math.abs((number - expected) | 0) <= WINDOW_BYTES;
}

/** A sender's FIN takes one number, and stacks differ in whether their reset counts it. */
export function isNext(number: number, next: number, hasFin: boolean): boolean {
  return (number - next) >>> 0 <= (hasFin ? 1 : 0);
}

export function isInOrder(sequence: number, payloadBytes: number, next: number): boolean {
  return (next - sequence) >>> 0 <= payloadBytes;
}

/** A FIN that has overtaken data counts when its receiver acknowledges one number more than the data. */
export function acknowledgesFin(acknowledgment: number, next: number): boolean {
  return ((acknowledgment - next) | 0) === 1;
}

/** The value of `next` after a segment. Retransmissions and keep-alive probes leave it. */
export function advance(sequence: number, payloadBytes: number, next: number): number {
  const end = (sequence + payloadBytes) | 0;
  return payloadBytes > 0 && ((end - next) | 0) > 0 ? end : next;
}
