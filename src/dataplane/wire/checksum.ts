/**
 * Internet checksum, RFC 1071: adds the 16-bit words of `length` bytes to the running sum. Only the
 * last part of a sum may have an odd length. The result is not folded; a sum over 64 KiB is below
 * 2^31.
 */
export function addBytes(view: DataView, offset: number, length: number, sum: number): number {
  let total = sum;
  const evenEnd = offset + (length & ~1);
  for (let at = offset; at < evenEnd; at += 2) total += view.getUint16(at);
  return (length & 1) === 0 ? total : total + view.getUint8(evenEnd) * 0x100;
}

/** Folds a running sum into the checksum for the wire. */
export function finishChecksum(sum: number): number {
  let folded = sum;
  while (folded > 0xffff) folded = (folded % 0x1_0000) + Math.floor(folded / 0x1_0000);
  return ~folded & 0xffff;
}

/**
 * Incremental update, RFC 1624 §3 (equation 3), for packets whose addresses are rewritten.
 *
 * @returns The difference to add when the four words at `fromAt` become those at `toAt`.
 */
export function addressDelta(
  from: Int32Array,
  fromAt: number,
  to: Int32Array,
  toAt: number,
): number {
  let delta = 0;
  for (let word = 0; word < 4; word++) {
    const before = from[fromAt + word] as number;
    const after = to[toAt + word] as number;
    delta += (~before >>> 16) & 0xffff;
    delta += ~before & 0xffff;
    delta += (after >>> 16) & 0xffff;
    delta += after & 0xffff;
  }
  return delta;
}

/** Writes 16 bits. @returns The difference for the checksums that cover them. */
export function replaceWord(view: DataView, offset: number, value: number): number {
  const delta = (~view.getUint16(offset) & 0xffff) + value;
  view.setUint16(offset, value);
  return delta;
}

/** Updates the complete checksum at `offset` by `delta`. */
export function adjustChecksum(view: DataView, offset: number, delta: number): void {
  const sum = (~view.getUint16(offset) & 0xffff) + delta;
  view.setUint16(offset, ~fold(sum) & 0xffff);
}

/**
 * Updates a partial checksum (super-frames, checksum offload) by `delta`. It is the pseudo-header's
 * sum without the final complement, so it changes in the other direction.
 */
export function adjustPartialChecksum(view: DataView, offset: number, delta: number): void {
  view.setUint16(offset, fold(view.getUint16(offset) + delta));
}

function fold(sum: number): number {
  let folded = sum;
  while (folded > 0xffff) folded = (folded & 0xffff) + (folded >>> 16);
  return folded;
}
