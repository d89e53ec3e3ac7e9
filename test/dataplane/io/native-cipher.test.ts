// The release workflow also runs this file with the Node that the packages contain.
import t from 'tap';
import { NODE_MAJOR } from '../../../scripts/package/node.mjs';
import { CIPHERS } from '../../../src/dataplane/core/encryption.ts';
import { activeCipherBackends } from '../../../src/dataplane/io/cipher-support.ts';
import { loadNative, nativeUnavailableReason } from '../../../src/dataplane/io/native-binding.ts';
import { cipherConformance } from './cipher-conformance.ts';

const native = loadNative();
const skip = native === undefined && nativeUnavailableReason();
/** A bundled OpenSSL 3 exports the internal routines. The Node of releases must do so, whatever its OpenSSL. */
const expectsDirect =
  !process.config.variables.node_shared_openssl &&
  (process.versions.openssl.startsWith('3.') || process.versions.node.startsWith(`${NODE_MAJOR}.`));

t.test('the fast paths are active exactly if Node exports them', { skip }, async (t) => {
  const both = (backend: string) => CIPHERS.map((cipher) => ({ cipher, backend }));
  t.strictSame(activeCipherBackends('native'), both(expectsDirect ? 'direct' : 'evp'));
  t.strictSame(activeCipherBackends('portable'), both('evp'));
});

for (const cipher of CIPHERS)
  for (const backend of expectsDirect ? (['evp', 'direct'] as const) : (['evp'] as const))
    t.test(`${cipher}, ${backend}`, { skip }, async (t) =>
      cipherConformance(t, native!, { cipher, backend }),
    );
