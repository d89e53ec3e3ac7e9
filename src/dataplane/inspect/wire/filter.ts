/** Classic BPF: code, jump if true, jump if false, operand. */
type Instruction = readonly [number, number, number, number];

const LOAD = { 2: 0x28, 4: 0x20 } as const;
const AND = 0x54;
const JUMP_IF_EQUAL = 0x15;
const RETURN = 0x06;
const ALL = 0xffff_ffff;

/** A socket filter for packets that have a big-endian value at any of the offsets. */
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
      [LOAD[bytes], 0, 0, offset],
      [AND, 0, 0, mask],
      [JUMP_IF_EQUAL, 0, 1, value],
      [RETURN, 0, 0, ALL],
    ]);
  return [...tests, [RETURN, 0, 0, 0]];
}
