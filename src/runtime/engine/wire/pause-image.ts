/**
 * The image of sandboxes: a program that only waits, which keeps a network namespace. It is generated here, so that
 * nodes without a registry have it too.
 *
 * ELF64, little-endian, static, one segment that is readable and executable:
 *
 *   0          64               120
 *  +----------+----------------+----------------+
 *  | header   | program header | instructions   |
 *  +----------+----------------+----------------+
 */
const ELF_HEADER_BYTES = 64;
const PROGRAM_HEADER_BYTES = 56;
const CODE_OFFSET = ELF_HEADER_BYTES + PROGRAM_HEADER_BYTES;
const LOAD_ADDRESS = 0x40_0000n;
/** Largest page size of both architectures. */
const ALIGNMENT = 0x1_0000n;
const ET_EXEC = 2;
const PT_LOAD = 1;
const PF_R_X = 5;

const ARCHITECTURES = {
  /** `mov eax, 34` (pause); `syscall`; `jmp` to the start. */
  x64: { machine: 62, code: 'b8220000000f05ebf7' },
  /**
   * `x0` to `x3` = 0, `x8` = 73 (ppoll of no descriptors without a timeout, as Arm has no pause), `svc`, branch to the
   * start.
   */
  arm64: {
    machine: 183,
    code: '000080d2010080d2020080d2030080d2280980d2010000d4faffff17',
  },
} as const;

export type PauseArchitecture = keyof typeof ARCHITECTURES;

export function pauseProgram(architecture: PauseArchitecture): Buffer {
  const { machine, code } = ARCHITECTURES[architecture];
  const instructions = Buffer.from(code, 'hex');
  const elf = Buffer.alloc(CODE_OFFSET);
  elf.write('\x7fELF', 0, 'latin1');
  elf.set([2, 1, 1], 4); // 64 bits, little-endian, version 1
  elf.writeUInt16LE(ET_EXEC, 16);
  elf.writeUInt16LE(machine, 18);
  elf.writeUInt32LE(1, 20);
  elf.writeBigUInt64LE(LOAD_ADDRESS + BigInt(CODE_OFFSET), 24);
  elf.writeBigUInt64LE(BigInt(ELF_HEADER_BYTES), 32);
  elf.writeUInt16LE(ELF_HEADER_BYTES, 52);
  elf.writeUInt16LE(PROGRAM_HEADER_BYTES, 54);
  elf.writeUInt16LE(1, 56);
  const size = BigInt(CODE_OFFSET + instructions.length);
  elf.writeUInt32LE(PT_LOAD, 64);
  elf.writeUInt32LE(PF_R_X, 68);
  elf.writeBigUInt64LE(LOAD_ADDRESS, 80);
  elf.writeBigUInt64LE(LOAD_ADDRESS, 88);
  elf.writeBigUInt64LE(size, 96);
  elf.writeBigUInt64LE(size, 104);
  elf.writeBigUInt64LE(ALIGNMENT, 112);
  return Buffer.concat([elf, instructions]);
}
