import { spawnSync } from 'node:child_process';
import { readdirSync, readFileSync } from 'node:fs';
import t from 'tap';
import { Programs } from '../../../src/dataplane/kernel/io/programs.js';
import { BYTECODE } from '../../../src/dataplane/kernel/wire/bytecode.js';
import {
  CONSTANTS,
  FIELD_BYTES,
  MAPS,
  STRUCTS,
} from '../../../src/dataplane/kernel/wire/layout.js';
import {
  FDB_ENTRIES_MAX,
  NEIGHBORS_MAX,
  PORTS_MAX,
} from '../../../src/dataplane/overlay/core/tables.js';
import { skipWithoutBpf } from '../../support/bpf.js';

const { BPF_FOLDER, BYTECODE_FILE, clangVersion, compileBytecode, sourceHash } = await import(
  new URL('../../../scripts/bpf.mjs', import.meta.url).href
);
const committed = readFileSync(BYTECODE_FILE, 'utf8');
const isSameClang = committed.includes(`with clang ${clangVersion()}.`);

t.test('the bytecode has the hash of its sources', async (t) => {
  t.ok(committed.includes(sourceHash()));
});

t.test(
  'the sources compile to the bytecode',
  { skip: !isSameClang && 'needs the clang that built it' },
  async (t) => {
    t.ok(compileBytecode() === committed);
  },
);

t.test(
  'layout.ts agrees with layout.h',
  { skip: clangVersion() === undefined && 'needs clang' },
  async (t) => {
    const claims = Object.entries(CONSTANTS).map(([name, value]) => `${name} == ${value}`);
    for (const [name, fields] of Object.entries(STRUCTS)) {
      let at = 0;
      for (const [field, type] of Object.entries<keyof typeof FIELD_BYTES>(fields)) {
        claims.push(`__builtin_offsetof(struct ${name}, ${field}) == ${at}`);
        at += FIELD_BYTES[type];
      }
      claims.push(`sizeof(struct ${name}) == ${at}`);
    }
    const input = [
      '#include "flow-layout.h"',
      ...claims.map((claim) => `_Static_assert(${claim}, "");`),
    ].join('\n');
    const { status, stderr } = spawnSync('clang', ['-fsyntax-only', '-xc', '-'], {
      cwd: BPF_FOLDER,
      input,
      encoding: 'utf8',
    });
    t.same([status, stderr], [0, '']);
  },
);

t.test('the maps hold full tables', async (t) => {
  t.same(
    [MAPS.endpoints, MAPS.neighbors, MAPS.ports].map(({ entriesMax }) => entriesMax),
    [FDB_ENTRIES_MAX, NEIGHBORS_MAX, 2 * PORTS_MAX],
  );
});

t.test(
  'a kernel that lacks a helper gives a reason, and nothing stays open',
  { skip: skipWithoutBpf() },
  async (t) => {
    const code = Buffer.from(BYTECODE.from_endpoint.code, 'base64');
    // Calls of bpf_redirect_peer become calls of a helper that does not exist.
    for (let at = 0; at < code.length; at += 8)
      if (code[at] === 0x85 && code.readUInt32LE(at + 4) === 155) code.writeUInt32LE(9999, at + 4);
    const from_endpoint = { ...BYTECODE.from_endpoint, code: code.toString('base64') };
    const before = readdirSync('/proc/self/fd').length;
    t.throws(() => new Programs(undefined, { ...BYTECODE, from_endpoint }), {
      message:
        /^the kernel rejects the eBPF program from_endpoint \(.*9999.*\): use Linux 5.17 or newer$/,
    });
    t.ok(readdirSync('/proc/self/fd').length <= before);
  },
);
