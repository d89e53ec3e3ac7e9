import { createCipheriv } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { attempt } from '../../base/attempt.js';
import { lacksAes } from '../core/cpu-features.js';
import { type CipherSupport, KEY_SECRET_BYTES } from '../core/encryption.js';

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
