// The release workflow also runs this file with the Node that the packages contain.
import t from 'tap';
import { NODE_MAJOR } from '../../../scripts/package/node.mjs';
import { activeCipherBackends } from '../../../src/dataplane/io/cipher-support.ts';
import { loadNative, nativeUnavailableReason } from '../../../src/dataplane/io/native-binding.ts';
import { cipherConformance } from './cipher-conformance.ts';

const native = loadNative();
const skip = native === undefined && nativeUnavailableReason();
/** A bundled OpenSSL 3 exports the internal routines. The Node of releases must do so, whatever its OpenSSL. */
const expectsDirect =
  !process.config.variables.node_shared_openssl &&
  (process.versions.openssl.startsWith('3.') || process.versions.node.startsWith(`${NODE_MAJOR}.`));

const AES = { cipher: 'aes-256-gcm', backend: 'evp' } as const;
const CHACHA = { cipher: 'chacha20-poly1305', backend: 'evp' } as const;
const DIRECT = { ...CHACHA, backend: 'direct' } as const;

t.test("ChaCha20's fast path is active exactly if Node exports it", { skip }, async (t) => {
  t.strictSame(activeCipherBackends('native'), [AES, expectsDirect ? DIRECT : CHACHA]);
  t.strictSame(activeCipherBackends('portable'), [AES, CHACHA]);
});

for (const subject of [AES, CHACHA, ...(expectsDirect ? [DIRECT] : [])])
  t.test(`${subject.cipher}, ${subject.backend}`, { skip }, async (t) =>
    cipherConformance(t, native!, subject),
  );
