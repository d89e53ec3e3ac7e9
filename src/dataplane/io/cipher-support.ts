import { createCipheriv } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { attempt } from '../../base/attempt.ts';
import { lacksAes } from '../core/cpu-features.ts';
import {
  CIPHER_BACKENDS,
  CIPHERS,
  type CipherImplementation,
  type CipherSupport,
  KEY_SECRET_BYTES,
} from '../core/encryption.ts';
import type { PacketIoKind } from '../core/packet-io.ts';
import { loadNative } from './native-binding.ts';

let detected: CipherSupport | undefined;

/** Inspects the CPU and OpenSSL on the first call. */
export function detectCipherSupport(): CipherSupport {
  detected ??= {
    lacksAes: lacksAes(
      attempt(() => readFileSync('/proc/cpuinfo', 'latin1')) ?? '',
      process.arch === 'x64' ? process.env['OPENSSL_ia32cap'] : undefined,
    ),
    hasChaCha:
      attempt(() =>
        createCipheriv('chacha20-poly1305', Buffer.alloc(KEY_SECRET_BYTES), Buffer.alloc(12), {
          authTagLength: 16,
        }),
      ) !== undefined,
  };
  return detected;
}

/** Returns the backend that `driver` uses for each cipher in this process. */
export function activeCipherBackends(driver: PacketIoKind): CipherImplementation[] {
  const native = driver === 'native' ? loadNative() : undefined;
  const direct = CIPHER_BACKENDS.indexOf('direct');
  return CIPHERS.map((cipher, index) => ({
    cipher,
    backend: native?.chooseCipherBackend(index, direct) === direct ? 'direct' : 'evp',
  }));
}
