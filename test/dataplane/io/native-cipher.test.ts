import t from 'tap';
import {
  AES_BACKENDS,
  loadNative,
  nativeUnavailableReason,
} from '../../../src/dataplane/io/native-binding.js';
import { canBypassEvp, cipherConformance, cpuHas } from './cipher-conformance.js';

const native = loadNative();
const skip = native === undefined && nativeUnavailableReason();
const hasVaes = cpuHas('avx2', 'vaes', 'vpclmulqdq');

t.test('the vector code is enabled exactly if the CPU supports it', { skip }, async (t) => {
  t.equal(native!.chooseAesBackend(AES_BACKENDS.vector) === AES_BACKENDS.vector, hasVaes);
});

t.test('OpenSSL', { skip }, async (t) => cipherConformance(t, native!, 'OpenSSL'));

t.test('ChaCha20-Poly1305', { skip }, async (t) => cipherConformance(t, native!, 'ChaCha20'));

if (canBypassEvp && cpuHas('avx', 'aes', 'pclmulqdq', 'movbe'))
  t.test('DirectGcm', { skip }, async (t) => cipherConformance(t, native!, 'DirectGcm'));

// Builds for other architectures contain no vector code.
if (process.arch === 'x64')
  t.test('VectorGcm', { skip: skip || (!hasVaes && 'the CPU has no VAES') }, async (t) =>
    cipherConformance(t, native!, 'VectorGcm'),
  );
