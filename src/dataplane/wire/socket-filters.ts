/** Opcodes of classic BPF, in which socket filters are written. */
export const BPF = {
  LOAD_WORD: 0x20,
  LOAD_HALF: 0x28,
  LOAD_BYTE: 0x30,
  /** Loads the word at the operand's offset after X. */
  LOAD_WORD_INDEXED: 0x40,
  LOAD_X: 0x01,
  LOAD_X_IPV4_HEADER_BYTES: 0xb1,
  AND: 0x54,
  XOR: 0xa4,
  JUMP_IF_EQUAL: 0x15,
  JUMP_IF_AT_LEAST: 0x35,
  RETURN: 0x06,
  RETURN_A: 0x16,
};

export type Instruction = readonly [code: number, ifTrue: number, ifFalse: number, operand: number];

const ALL = 0xffff_ffff;
export const ACCEPT: Instruction = [BPF.RETURN, 0, 0, ALL];
export const DROP: Instruction = [BPF.RETURN, 0, 0, 0];

/** Drops the frames that have another value at this offset. */
export const requireValue = (load: number, at: number, value: number): Instruction[] => [
  [load, 0, 0, at],
  [BPF.JUMP_IF_EQUAL, 1, 0, value],
  DROP,
];

/** `SKF_NET_OFF` and `SKF_AD_OFF + SKF_AD_IFINDEX` in linux/filter.h. */
const IP_HEADER = -0x10_0000 >>> 0;
const LINK_INDEX = (-0x1000 + 8) >>> 0;

/**
 * Drops the datagrams that a socket would report as coming from 127.0.0.0/8, unless they arrive on `lo`. Linux passes an
 * IPv6 datagram with the source `::ffff:127.0.0.1` to a UDP socket, and an IPv4 one too on a link with `route_localnet`.
 * native/proxy/sockets.cc has the same program.
 */
export const FORGED_LOOPBACK_FILTER: readonly Instruction[] = [
  [BPF.LOAD_BYTE, 0, 0, IP_HEADER],
  [BPF.JUMP_IF_AT_LEAST, 2, 0, 0x60],
  // IPv4: the source begins with 127.
  [BPF.LOAD_BYTE, 0, 0, IP_HEADER + 12],
  [BPF.JUMP_IF_EQUAL, 6, 9, 127],
  // IPv6: the source is any IPv4-mapped address.
  [BPF.LOAD_WORD, 0, 0, IP_HEADER + 8],
  [BPF.JUMP_IF_EQUAL, 0, 7, 0],
  [BPF.LOAD_WORD, 0, 0, IP_HEADER + 12],
  [BPF.JUMP_IF_EQUAL, 0, 5, 0],
  [BPF.LOAD_WORD, 0, 0, IP_HEADER + 16],
  [BPF.JUMP_IF_EQUAL, 0, 3, 0xffff],
  ...requireValue(BPF.LOAD_WORD, LINK_INDEX, 1),
  ACCEPT,
];

/** A filter for packets that have a big-endian value at any of the offsets. */
export function matchAny(
  offsets: readonly number[],
  bytes: 2 | 4,
  value: number,
  mask = ALL,
): readonly Instruction[] {
  // Ascending, because a load beyond the end rejects the packet.
  const tests = [...new Set(offsets)]
    .sort((a, b) => a - b)
    .flatMap((offset): Instruction[] => [
      [bytes === 2 ? BPF.LOAD_HALF : BPF.LOAD_WORD, 0, 0, offset],
      [BPF.AND, 0, 0, mask],
      [BPF.JUMP_IF_EQUAL, 0, 1, value],
      ACCEPT,
    ]);
  return [...tests, DROP];
}

/** Encodes an array of `struct sock_filter`. */
export function encodeInstructions(filter: readonly Instruction[]): Buffer {
  const program = Buffer.alloc(8 * filter.length);
  for (const [index, [code, ifTrue, ifFalse, operand]] of filter.entries()) {
    const at = 8 * index;
    program.writeUInt16LE(code, at);
    program.set([ifTrue, ifFalse], at + 2);
    program.writeUInt32LE(operand, at + 4);
  }
  return program;
}
