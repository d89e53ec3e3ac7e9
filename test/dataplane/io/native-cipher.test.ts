import t from 'tap';
import { loadNative, nativeUnavailableReason } from '../../../src/dataplane/io/native-binding.js';
import { cipherConformance, cpuHas } from './cipher-conformance.js';

const native = loadNative();
const skip = native === undefined && nativeUnavailableReason();
const hasVaes = cpuHas('avx2', 'vaes', 'vpclmulqdq');

t.test('the vector code is enabled exactly if the CPU supports it', { skip }, async (t) => {
  t.equal(native!.hasVectorCipher(), hasVaes);
});

t.test('OpenSSL', { skip }, async (t) => cipherConformance(t, native!, 'OpenSSL'));

// Builds for other architectures contain no vector code.
if (process.arch === 'x64')
  t.test('VectorGcm', { skip: skip || (!hasVaes && 'the CPU has no VAES') }, async (t) =>
    cipherConformance(t, native!, 'VectorGcm'),
  );
