// Tests that each of the addon's cipher implementations must pass.
import assert from 'node:assert/strict';
import { createCipheriv } from 'node:crypto';
import { readFileSync } from 'node:fs';
import type { Test } from 'tap';
import { Prng } from '../../../src/base/prng.js';
import type { EncryptionKey } from '../../../src/dataplane/core/encryption.js';
import { AES_BACKENDS, type NativeBinding } from '../../../src/dataplane/io/native-binding.js';
import { NativeKeys } from '../../../src/dataplane/io/native-keys.js';
import { fuzzRuns } from '../../support/fuzz.js';

const BACKENDS = {
  VectorGcm: AES_BACKENDS.vector,
  DirectGcm: AES_BACKENDS.direct,
  OpenSSL: AES_BACKENDS.evp,
  // The key selects this cipher, whatever the AES backend.
  ChaCha20: AES_BACKENDS.vector,
};
type Cipher = keyof typeof BACKENDS;

const [HEADER, TAG] = [12, 16];
const prng = new Prng(1);
const random = (length: number) => Buffer.from(Array.from({ length }, () => prng.nextBelow(256)));
const TEXT = random(66_000);

/** A table that decrypts what it encrypts. */
function open(native: NativeBinding, cipher: Cipher, secret = random(32)) {
  const key: EncryptionKey = {
    id: prng.nextBelow(1 << 24),
    secret,
    salt: random(4),
    cipher: cipher === 'ChaCha20' ? 'chacha20-poly1305' : 'aes-256-gcm',
  };
  const keys = new NativeKeys(native, undefined, BACKENDS[cipher]);
  keys.allowNonces(random(8).readBigUInt64BE() >> 1n, 2 ** 40);
  keys.setKeys(3, { encrypt: key, decrypt: [key] });
  const encrypt = (text: Buffer) => {
    // At any alignment, between bytes that must not change.
    const start = 1 + prng.nextBelow(32);
    const memory = Buffer.alloc(start + HEADER + text.length + TAG + 32, 0xee);
    const datagram = memory.subarray(start, -32);
    datagram.set(text, HEADER);
    assert.ok(keys.encrypt(3, datagram));
    assert.ok([memory[start - 1], ...memory.subarray(-32)].every((byte) => byte === 0xee));
    return datagram;
  };
  return { key, keys, encrypt };
}

function encryptByNode(
  { secret, salt, cipher: name }: EncryptionKey,
  header: Buffer,
  text: Buffer,
): Buffer {
  const cipher = createCipheriv(
    name as 'aes-256-gcm',
    secret,
    Buffer.concat([salt, header.subarray(4)]),
  );
  cipher.setAAD(header);
  return Buffer.concat([header, cipher.update(text), cipher.final(), cipher.getAuthTag()]);
}

/** Only a Node with a bundled OpenSSL 3 exports the low-level routines. */
export const canBypassEvp =
  !process.config.variables.node_shared_openssl && process.versions.openssl.startsWith('3.');

export function cpuHas(...wanted: string[]): boolean {
  const flags = readFileSync('/proc/cpuinfo', 'latin1').split(/\s+/);
  return wanted.every((flag) => flags.includes(flag));
}

export function cipherConformance(t: Test, native: NativeBinding, cipher: Cipher): void {
  // The addon falls back to OpenSSL silently, also if the vector code fails its self-test.
  t.test(`runs ${cipher}`, async (t) => {
    const { keys, encrypt } = open(native, cipher);
    const forged = encrypt(TEXT.subarray(0, 60));
    forged[forged.length - 1]! ^= 1;
    const before = Buffer.from(forged);
    t.equal(keys.decrypt(3, forged), false);
    // Only the vector code and the low-level ChaCha20 verify the tag before they decrypt in place.
    t.equal(
      forged.equals(before),
      cipher === 'VectorGcm' || (cipher === 'ChaCha20' && canBypassEvp),
    );
    if (cipher !== 'ChaCha20') t.equal(native.chooseAesBackend(BACKENDS[cipher]), BACKENDS[cipher]);
  });

  t.test('agrees with node:crypto at all lengths', async (t) => {
    const lengths = [
      ...Array.from({ length: 9000 }, (_, i) => i + 8),
      ...Array.from({ length: fuzzRuns(100) }, () => 9000 + prng.nextBelow(56_600)),
    ];
    let table = open(native, cipher, Buffer.alloc(32));
    for (const length of lengths) {
      if (length % 50 === 0) table = open(native, cipher);
      const text =
        length % 7 === 0
          ? Buffer.alloc(length, length % 2 ? 0xff : 0)
          : TEXT.subarray(length % 300).subarray(0, length);
      const datagram = table.encrypt(text);
      const wanted = encryptByNode(table.key, datagram.subarray(0, HEADER), text);
      assert.ok(datagram.equals(wanted), `${length} bytes are encrypted`);
      assert.ok(table.keys.decrypt(3, datagram), `${length} bytes are accepted`);
      assert.ok(datagram.subarray(HEADER, -TAG).equals(text), `${length} bytes are decrypted`);
    }
    t.pass();
  });

  t.test('rejects every flipped bit and every other length', async (t) => {
    const { keys, encrypt } = open(native, cipher);
    for (const length of [8, 16, 33, 255, 256, 600]) {
      const datagram = encrypt(TEXT.subarray(0, length));
      for (let bit = 0; bit < 8 * datagram.length; bit++) {
        const copy = Buffer.from(datagram);
        copy[bit >> 3]! ^= 1 << (bit & 7);
        assert.ok(!keys.decrypt(3, copy), `bit ${bit} of ${length} bytes`);
      }
      for (const end of datagram.keys())
        assert.ok(!keys.decrypt(3, Buffer.from(datagram.subarray(0, end))));
      const padded = [datagram.subarray(0, -TAG), Buffer.alloc(1), datagram.subarray(-TAG)];
      t.notOk(keys.decrypt(3, Buffer.concat(padded)));
      t.ok(keys.decrypt(3, datagram));
    }
  });

  t.test('a key that is listed twice accepts a datagram once', async (t) => {
    const { key, keys, encrypt } = open(native, cipher);
    keys.setKeys(3, { encrypt: key, decrypt: [key, key] });
    const datagram = encrypt(TEXT.subarray(0, 60));
    t.ok(keys.decrypt(3, Buffer.from(datagram)));
    t.notOk(keys.decrypt(3, datagram));
  });
}
