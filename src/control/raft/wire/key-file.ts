import { parseJson } from '../../../base/json.js';
import { WAL_ENCRYPTION_OVERHEAD_BYTES } from './wal-frame.js';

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

export type KeyFileRead =
  | { readonly kind: 'keys'; readonly keys: KeyFile }
  | { readonly kind: 'newer'; readonly version: number }
  | { readonly kind: 'damaged' };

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

export function decodeKeyFile(text: string): KeyFileRead {
  const content = parseObject(text);
  const version = content?.['version'];
  if (content === undefined || typeof version !== 'number') return { kind: 'damaged' };
  if (version > KEY_FILE_VERSION) return { kind: 'newer', version };
  const { lock } = content as { lock?: unknown };
  const salt = lock === null ? undefined : bytesOf((lock as Fields | undefined)?.['salt']);
  const field = salt === undefined ? 'key' : 'sealed';
  const dataKeys = keysOf(content['dataKeys'], field);
  const nodeKeys = keysOf(content['nodeKeys'], field);
  const validLock = lock === null || salt?.length === SALT_BYTES;
  if (!validLock || dataKeys === undefined || nodeKeys === undefined) return { kind: 'damaged' };
  return { kind: 'keys', keys: { salt, dataKeys, nodeKeys } };
}

type Fields = Readonly<Record<string, unknown>>;

function parseObject(text: string): Fields | undefined {
  const value = parseJson(text);
  return typeof value === 'object' && value !== null ? (value as Fields) : undefined;
}

function bytesOf(value: unknown): Buffer | undefined {
  return typeof value === 'string' ? Buffer.from(value, 'base64') : undefined;
}

function keysOf(list: unknown, field: 'key' | 'sealed'): StoredKey[] | undefined {
  if (!Array.isArray(list) || list.length === 0 || list.length > FILE_KEYS_MAX) return undefined;
  const keys: StoredKey[] = [];
  for (const item of list as readonly (Fields | null)[]) {
    const id = item?.['id'];
    const bytes = bytesOf(item?.[field]);
    const expectedBytes = field === 'key' ? KEY_BYTES : ENCRYPTED_BYTES;
    if (typeof id !== 'string' || !/^[0-9a-f]{16}$/.test(id)) return undefined;
    if (bytes?.length !== expectedBytes) return undefined;
    keys.push({ id, bytes });
  }
  return keys;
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
