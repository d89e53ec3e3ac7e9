import { join } from 'node:path';
import koffi from 'koffi';
import { packageRoot } from '../../src/base/io/package-root.ts';
import { CIPHER_BACKENDS } from '../../src/dataplane/core/encryption.ts';
import { run } from '../../test/support/run.ts';
import type { Round } from './measure.ts';

/** A full frame of an encrypted network on a link of 1,500 bytes, with its VXLAN header. */
const TEXT_BYTES = 1444;
/** What remains for TCP's payload after the headers of VXLAN, Ethernet, IPv4 and TCP with timestamps. */
const PAYLOAD_BYTES = TEXT_BYTES - 8 - 14 - 20 - 32;
const SOURCES = [
  'bench/load/cipher.cc',
  'src/dataplane/native/packets/cipher.cc',
  'src/dataplane/native/packets/direct-chacha.cc',
];

/** `cipher` is AES-GCM. */
export const CIPHERS = ['cipher', 'cipher-chacha'] as const;
type CipherName = (typeof CIPHERS)[number];

export const isCipher = (path: string): path is CipherName => CIPHERS.some((name) => name === path);

/** The limit of an encrypted path: sender and receiver have a core each, and do nothing but run the cipher. */
export function bareCipher(name: CipherName, dir: string) {
  const library = join(dir, `${name}.so`);
  const sources = SOURCES.map((path) => join(packageRoot(), path));
  run('c++', '-std=c++17', '-O3', '-fPIC', '-shared', ...sources, '-o', library);
  const loaded = koffi.load(library);
  const timeCipher = loaded.func('bool time_cipher(uint8_t, int, uint32_t, double, double *)');
  const algorithm = Number(name === 'cipher-chacha');
  const limit = CIPHER_BACKENDS.indexOf('direct');
  const backend: number = loaded.func('int choose_backend(uint8_t, int)')(algorithm, limit);
  return {
    name,
    title: `bare ${name}, OpenSSL ${process.versions.openssl} (${CIPHER_BACKENDS[backend]})`,
    measure(seconds: number): Partial<Round> {
      const times = new Float64Array(2);
      if (!timeCipher(algorithm, backend, TEXT_BYTES, seconds, times))
        throw new Error("the cipher does not work with this Node's OpenSSL");
      const [encrypting = 0, decrypting = 0] = times;
      return {
        tcp1: (8 * PAYLOAD_BYTES) / Math.max(encrypting, decrypting) / 1e9,
        cpuPerGb: ((encrypting + decrypting) / PAYLOAD_BYTES) * 1e9,
      };
    },
  };
}
