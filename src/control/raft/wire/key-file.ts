import * as z from 'zod';
import { parseJson } from '../../../base/json.ts';
import { type HeaderFault, WAL_ENCRYPTION_OVERHEAD_BYTES } from './wal-frame.ts';

/**
 * Key file of a manager: JSON, version 1. Keys are plain (`key`), or all encrypted (`sealed`: nonce, ciphertext, tag)
 * under a key derived from the unlock key and `lock.salt`. Newest key last.
 */
export const KEY_FILE_VERSION = 1;
const SALT_BYTES = 16;
const KEY_BYTES = 32;
const ENCRYPTED_BYTES = KEY_BYTES + WAL_ENCRYPTION_OVERHEAD_BYTES;
/** Keys are removed when no file uses them; rotation stops at this number. */
export const FILE_KEYS_MAX = 64;

export interface StoredKey {
  /** 16 hexadecimal digits. */
  readonly id: string;
  /** 32 bytes; encrypted 60. */
  readonly bytes: Buffer;
}

export interface KeyFile {
  /** 16 bytes; `undefined` if the keys are not encrypted. */
  readonly salt: Buffer | undefined;
  readonly dataKeys: readonly StoredKey[];
  readonly nodeKeys: readonly StoredKey[];
}

export type KeyFileRead = { readonly kind: 'keys'; readonly keys: KeyFile } | HeaderFault;

export function encodeKeyFile({ salt, dataKeys, nodeKeys }: KeyFile): string {
  const keys = (list: readonly StoredKey[]) =>
    list.map(({ id, bytes }) => ({
      id,
      [salt === undefined ? 'key' : 'sealed']: bytes.toString('base64'),
    }));
  const content = {
    version: KEY_FILE_VERSION,
    lock: salt === undefined ? null : { salt: salt.toString('base64') },
    dataKeys: keys(dataKeys),
    nodeKeys: keys(nodeKeys),
  };
  return `${JSON.stringify(content, undefined, 2)}\n`;
}

const bytesSchema = (length: number) =>
  z
    .string()
    .transform((text) => Buffer.from(text, 'base64'))
    .refine((bytes) => bytes.length === length);

const idSchema = z.string().regex(/^[0-9a-f]{16}$/);
const plainSchema = z
  .object({ id: idSchema, key: bytesSchema(KEY_BYTES) })
  .transform(({ id, key }) => ({ id, bytes: key }));
const sealedSchema = z
  .object({ id: idSchema, sealed: bytesSchema(ENCRYPTED_BYTES) })
  .transform(({ id, sealed }) => ({ id, bytes: sealed }));

function fileSchema<Lock>(lock: z.ZodType<Lock>, key: z.ZodType<StoredKey>) {
  const keys = z.array(key).min(1).max(FILE_KEYS_MAX);
  return z.object({ lock, dataKeys: keys, nodeKeys: keys });
}

export function decodeKeyFile(text: string): KeyFileRead {
  const content = Object(parseJson(text));
  const { version } = content;
  if (typeof version !== 'number') return { kind: 'damaged' };
  if (version > KEY_FILE_VERSION) return { kind: 'newer', version };
  const locked = fileSchema(z.object({ salt: bytesSchema(SALT_BYTES) }), sealedSchema);
  const file = locked.or(fileSchema(z.null(), plainSchema)).safeParse(content).data;
  if (file === undefined) return { kind: 'damaged' };
  const { lock, ...keys } = file;
  return { kind: 'keys', keys: { salt: lock?.salt, ...keys } };
}

/** Unlock key in Docker's format: prefix, and 32 random bytes in base64. */
const PREFIX = 'SWMKEY-1-';
export const UNLOCK_KEY_BYTES = 32;

/** @param bytes `UNLOCK_KEY_BYTES` long. */
export function formatUnlockKey(bytes: Uint8Array): string {
  return PREFIX + Buffer.from(bytes).toString('base64').replace('=', '');
}

/** Returns `undefined` if malformed. Surrounding white space is ignored. */
export function parseUnlockKey(text: string): Buffer | undefined {
  const trimmed = text.trim();
  const bytes = Buffer.from(trimmed.slice(PREFIX.length), 'base64');
  // Base64 has several encodings of the last character; accepting one only detects typing errors.
  return bytes.length === UNLOCK_KEY_BYTES && formatUnlockKey(bytes) === trimmed
    ? bytes
    : undefined;
}
