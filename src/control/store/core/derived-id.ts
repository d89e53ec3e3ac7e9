const ID_CHARS = 25;

/**
 * Id derived from a text, for objects that a decision creates in addition to the command's own,
 * because deciding draws no random numbers. 128 bits, as random ids have. The text contains random ids, so
 * clients cannot provoke collisions.
 */
export function derivedId(text: string): string {
  let value = 0n;
  for (const word of hash(text)) value = (value << 32n) | BigInt(word >>> 0);
  return value.toString(36).padStart(ID_CHARS, '0');
}

/** Four mixed 32-bit lanes, with the multipliers of MurmurHash3 x86_128. */
function hash(text: string): readonly [number, number, number, number] {
  let [a, b, c, d] = [0x6a09e667, 0xbb67ae85, 0x3c6ef372, 0xa54ff53a];
  for (let i = 0; i < text.length; i++) {
    const unit = text.charCodeAt(i);
    a = b ^ Math.imul(a ^ unit, 0x239b961b);
    b = c ^ Math.imul(b ^ unit, 0xab0e9789);
    c = d ^ Math.imul(c ^ unit, 0x38b34ae5);
    d = a ^ Math.imul(d ^ unit, 0xa1e38b93);
  }
  a = Math.imul(c ^ (a >>> 18), 0x239b961b);
  b = Math.imul(d ^ (b >>> 22), 0xab0e9789);
  c = Math.imul(a ^ (c >>> 17), 0x38b34ae5);
  d = Math.imul(b ^ (d >>> 19), 0xa1e38b93);
  a ^= b ^ c ^ d;
  return [a, b ^ a, c ^ a, d ^ a];
}
