const ALPHABET = '123456789ABCDEFGHJKLMNPQRSTUVWXYZabcdefghijkmnopqrstuvwxyz';
/** Identity multihash of 36 bytes: the protobuf {type: Ed25519, data: 32 bytes}. */
const PREFIX = Uint8Array.of(0x00, 0x24, 0x08, 0x01, 0x12, 0x20);

/** The libp2p peer id of an Ed25519 public key (32 bytes), in base 58. */
export function peerIdOf(publicKey: Uint8Array): string {
  const bytes = [...PREFIX, ...publicKey];
  let value = 0n;
  for (const byte of bytes) value = (value << 8n) | BigInt(byte);
  let text = '';
  for (; value > 0n; value /= 58n) text = ALPHABET[Number(value % 58n)] + text;
  // Base 58 encodes each leading zero byte as `1`.
  return '1'.repeat(bytes.findIndex((byte) => byte !== 0)) + text;
}

/** The inverse of `peerIdOf`; empty for any other text. */
export function publicKeyOfPeer(peerId: string): Uint8Array {
  let value = 0n;
  for (const letter of peerId) value = value * 58n + BigInt(ALPHABET.indexOf(letter));
  const key = Uint8Array.from({ length: 32 }, (_, i) =>
    Number((value >> BigInt(248 - 8 * i)) & 0xffn),
  );
  return peerIdOf(key) === peerId ? key : new Uint8Array(0);
}
