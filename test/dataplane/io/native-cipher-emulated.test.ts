import assert from 'node:assert/strict';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import t from 'tap';
// biome-ignore lint/correctness/useImportExtensions: The file is not compiled from TypeScript.
import { buildBinary, NATIVE, root } from '../../../scripts/setup.mjs';
import { skipUnless } from '../../support/prerequisites.js';
import { cipherConformance, cpuHas } from './cipher-conformance.js';

const skip =
  skipUnless('g++') || (!cpuHas('avx2', 'aes', 'pclmulqdq') && 'the CPU has no AVX2 or AES-NI');

t.test('VectorGcm with emulated VAES', { skip }, async (t) => {
  const { flags, variants } = NATIVE.find(({ output }) => output === 'shoal-native.node')!;
  const sources = [join(root, 'test/dataplane/io/emulated-vaes.cc')];
  const addon = join(root, 'build/test/emulated-vaes.node');
  assert.ok(buildBinary({ cxx: 'g++', sources, flags, variants }, addon), 'the addon compiles');
  cipherConformance(t, createRequire(import.meta.url)(addon), 'VectorGcm');
});
