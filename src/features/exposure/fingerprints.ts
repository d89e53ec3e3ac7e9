/**
 * Names a credential's value without revealing it. A plain hash would confirm a guessed password, so a row has an HMAC
 * under a random key of the swarm, which is kept with the CA's key and never leaves the managers.
 */
import { createHash, createHmac, createPublicKey, randomBytes } from 'node:crypto';
import type { ExposedItem } from '../../model/exposure.ts';
import { readKeys } from '../../model/io/key-files.ts';

const FINGERPRINT_CHARS = 22;
const PLACE_CHARS = 8;

/** One value at one place of the store. */
export interface Credential {
  /** Its row without a fingerprint, whose key is a plain hash that changes with the place as well as with the value. */
  readonly item: ExposedItem;
  /** Stands for the value, in memory only. It is absent if no other place can have that value. */
  readonly digest?: string;
  /** The variable or config, among a service's settings. */
  readonly part?: string;
  /** A setting that nothing marks as a password. */
  readonly isPlain?: true;
}

const digest = (bytes: Buffer) => createHash('sha256').update(bytes).digest('base64');

/** A file usually ends with a line break, which the same password in a variable lacks. */
export const digestValue = (value: Buffer | string): string =>
  digest(Buffer.from(Buffer.from(value).toString('latin1').trimEnd(), 'latin1'));

/** A private key is known by its public key, whatever its encoding and its certificate. */
export const digestKeys = (value: Buffer | string): string[] =>
  readKeys(Buffer.from(value)).map((key) =>
    digest(createPublicKey(key).export({ type: 'spki', format: 'der' })),
  );

export const newFingerprintKey = (): string => randomBytes(32).toString('base64url');

const items = new WeakMap<Credential, Map<string, ExposedItem>>();

/**
 * Returns the credential's row. Its key is `FINGERPRINT.PLACE`, so that a value that was sent under two names has two
 * rows. Without a swarm's key, that is the row without a fingerprint.
 */
export function toItem(credential: Credential, swarmKey: string | undefined): ExposedItem {
  const { item, digest, part } = credential;
  if (swarmKey === undefined || digest === undefined) return item;
  const byKey = items.getOrInsertComputed(credential, () => new Map<string, ExposedItem>());
  return byKey.getOrInsertComputed(swarmKey, () => {
    const sign = (text: string, chars: number) =>
      createHmac('sha256', swarmKey).update(text).digest('base64url').slice(0, chars);
    const place = sign(JSON.stringify([item.kind, item.name, part]), PLACE_CHARS);
    const key = `${sign(digest, FINGERPRINT_CHARS)}.${place}`;
    return { ...item, key, ...(part !== undefined && { part }) };
  });
}

/** Returns what the rows of one value have in common. */
export const identityOf = ({ key }: ExposedItem): string => key.split('.', 1)[0] ?? key;

const KINDS_WITH_VALUES: ReadonlySet<ExposedItem['kind']> = new Set([
  'secret',
  'custom_tls',
  'accounts',
  'registry',
  'storage',
  'settings',
]);

/** Returns whether the row was made before the swarm had its key, and would now have a fingerprint. */
export const lacksFingerprint = ({ kind, key }: ExposedItem): boolean =>
  KINDS_WITH_VALUES.has(kind) && !key.includes('.');
