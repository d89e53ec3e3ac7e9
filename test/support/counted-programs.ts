/** Loads the eBPF programs with a counter at each call of a map helper. */
import { closeSync } from 'node:fs';
import type { Test } from 'tap';
import { BpfMap, type Compiled, createMap } from '../../src/dataplane/kernel/io/bpf.ts';
import { Programs } from '../../src/dataplane/kernel/io/programs.ts';
import { BYTECODE } from '../../src/dataplane/kernel/wire/bytecode.ts';
import { indexKey, MAPS, type MapName } from '../../src/dataplane/kernel/wire/layout.ts';
import { instruction, OPCODES } from './bpf.ts';

/** In `enum bpf_func_id` these are 1 to 3. None of them has a fifth argument, so r5 is free before the call. */
const [LOOKUP, DELETE] = [1, 3];
const [HASHED, INDEXED, WRITES] = [0, 8, 16];
const COUNTERS = { type: 'array', keyBytes: 4, valueBytes: 24, entriesMax: 1 } as const;
const BPF_PSEUDO_MAP_VALUE = 2;

/** Replaces each call by a jump to added code, so no other instruction moves. */
function instrument({ code: base64, maps }: Compiled<MapName>, counterFd: number) {
  const code = Buffer.from(base64, 'base64');
  const length = code.length / 8;
  const added = [];
  for (let at = 0; at < length; at++) {
    const helper = code.readInt32LE(at * 8 + 4);
    if (code.readUInt16LE(at * 8) !== OPCODES.call || helper > DELETE) continue;
    // The compiler loads a call's map just before it.
    const [, map] = maps.findLast(([offset]) => offset < at * 8) as [number, MapName];
    const lookups = ['array', 'per-cpu'].includes(MAPS[map].type) ? INDEXED : HASHED;
    instruction(OPCODES.jump, { offset: length + added.length - at - 1 }).copy(code, at * 8);
    added.push(
      instruction(OPCODES.set64, { from: BPF_PSEUDO_MAP_VALUE, value: counterFd }),
      instruction(0),
      instruction(OPCODES.set, { to: 5, value: 1 }),
      instruction(OPCODES.atomicAdd, { from: 5, offset: helper === LOOKUP ? lookups : WRITES }),
      instruction(OPCODES.call, { value: helper }),
    );
    added.push(instruction(OPCODES.jump, { offset: at - length - added.length }));
  }
  return Buffer.concat([code, ...added]).toString('base64');
}

export function loadCountedPrograms(t: Test) {
  const counters = new BpfMap(createMap('test_calls', COUNTERS), COUNTERS);
  t.teardown(() => closeSync(counters.fd));
  const bytecode = Object.fromEntries(
    Object.entries(BYTECODE).map(([name, compiled]) => [
      name,
      { ...compiled, code: instrument(compiled, counters.fd) },
    ]),
  );
  return {
    programs: new Programs(undefined, {}, bytecode as typeof BYTECODE),
    /** Returns the calls that the programs make during `action`. */
    count(action: () => void) {
      counters.set(indexKey(0), Buffer.alloc(COUNTERS.valueBytes));
      action();
      const value = counters.get(indexKey(0)) as Buffer;
      const read = (at: number) => value.readUInt32LE(at);
      return { hashed: read(HASHED), indexed: read(INDEXED), writes: read(WRITES) };
    },
  };
}
