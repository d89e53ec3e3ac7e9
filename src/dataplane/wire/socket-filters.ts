/** Opcodes of classic BPF. */
export const BPF = {
  LOAD_WORD: 0x20,
  LOAD_HALF: 0x28,
  LOAD_BYTE: 0x30,
  JUMP_IF_EQUAL: 0x15,
  RETURN: 0x06,
};

export type Instruction = readonly [code: number, ifTrue: number, ifFalse: number, operand: number];

export const DROP: Instruction = [BPF.RETURN, 0, 0, 0];

/** Drops the frames that have another value at this offset. */
export const requireValue = (load: number, at: number, value: number): Instruction[] => [
  [load, 0, 0, at],
  [BPF.JUMP_IF_EQUAL, 1, 0, value],
  DROP,
];
