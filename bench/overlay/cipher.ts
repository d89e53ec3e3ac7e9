import { join } from 'node:path';
import koffi from 'koffi';
import { packageRoot } from '../../src/base/io/package-root.js';
import { run } from '../support/run.js';
import type { Round } from './measure.js';

/** A full frame of an encrypted network on a link of 1,500 bytes, with its VXLAN header. */
const TEXT_BYTES = 1444;
/** What remains for TCP's payload after the headers of VXLAN, Ethernet, IPv4 and TCP with timestamps. */
const PAYLOAD_BYTES = TEXT_BYTES - 8 - 14 - 20 - 32;
const SOURCES = [
  'bench/load/cipher.cc',
  'src/dataplane/native/packets/cipher.cc',
  'src/dataplane/native/packets/vector-gcm.cc',
];

/** The limit of an encrypted path: sender and receiver have a core each, and do nothing but run the cipher. */
export function bareCipher(dir: string) {
  const library = join(dir, 'cipher.so');
  const sources = SOURCES.map((path) => join(packageRoot(), path));
  run('c++', '-std=c++17', '-O3', '-fPIC', '-shared', ...sources, '-o', library);
  const timeCipher = koffi.load(library).func('bool time_cipher(uint32_t, double, double *)');
  return {
    name: 'cipher',
    title: 'bare cipher',
    measure(seconds: number): Partial<Round> {
      const times = new Float64Array(2);
      if (!timeCipher(TEXT_BYTES, seconds, times))
        throw new Error("the cipher does not work with this Node's OpenSSL");
      const [encrypting = 0, decrypting = 0] = times;
      return {
        tcp1: (8 * PAYLOAD_BYTES) / Math.max(encrypting, decrypting) / 1e9,
        cpuPerGb: ((encrypting + decrypting) / PAYLOAD_BYTES) * 1e9,
      };
    },
  };
}
