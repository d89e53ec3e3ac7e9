import { hkdfSync, randomBytes } from 'node:crypto';
import { dirname } from 'node:path';
import { decryptStored, encryptStored } from '../../../../base/io/aead.ts';
import {
  makePrivateFolder,
  readFileIfAny,
  removeTemporaries,
  writeFileAtomic,
} from '../../../../base/io/durable-files.ts';
import { OperationQueue } from '../../../../base/io/operation-queue.ts';
import { corrupt, locked, newerSchema, wrongKey } from '../../core/errors.ts';
import {
  decodeKeyFile,
  encodeKeyFile,
  FILE_KEYS_MAX,
  formatUnlockKey,
  type KeyFile,
  parseUnlockKey,
  type StoredKey,
  UNLOCK_KEY_BYTES,
} from '../../wire/key-file.ts';
import type { KeySource, StorageKey } from './encryption.ts';
import { orDiskFull } from './files.ts';

const KEY_BYTES = 32;
const ID_BYTES = 8;
const SALT_BYTES = 16;

export function generateUnlockKey(): string {
  return formatUnlockKey(randomBytes(UNLOCK_KEY_BYTES));
}

type KeyKind = 'data' | 'node';

const keyAad = (kind: KeyKind, id: string) => Buffer.from(`${kind} key ${id}`);
const secretAad = (purpose: string) => Buffer.from(`secret ${purpose}`);

/** Key that encrypts the other keys, derived from the unlock key and the salt. */
interface Lock {
  readonly salt: Buffer;
  readonly keyEncryptionKey: Buffer;
}

/** Newest last. */
interface DecryptedKeys {
  readonly dataKeys: readonly StoredKey[];
  readonly nodeKeys: readonly StoredKey[];
}

type KeyChange = { readonly keys: DecryptedKeys; readonly lock: Lock | undefined };

/**
 * Keys of one manager, in one file: data keys encrypt log and snapshots, node keys encrypt other secrets of the node
 * (`wrapSecret`). With autolock they are encrypted under the unlock key, which is not stored on the node. Without it
 * they are stored in plain text, protected by the file mode only, as in Docker.
 *
 * Each change replaces the file atomically, so exactly one unlock key (or none) is valid at any time. Secrets are
 * encrypted with node keys, so their files stay unchanged when the unlock key changes.
 */
export class KeyStore implements KeySource {
  readonly #path: string;
  #file: KeyFile;
  #keys: DecryptedKeys | undefined;
  #lock: Lock | undefined;
  readonly #changes = new OperationQueue();

  private constructor(
    path: string,
    file: KeyFile,
    keys: DecryptedKeys | undefined,
    lock: Lock | undefined,
  ) {
    this.#path = path;
    this.#file = file;
    this.#keys = keys;
    this.#lock = lock;
  }

  /**
   * Reads the file, or creates it with new keys.
   *
   * @param unlockKey Encrypts a new file from the start, so that its keys are never stored in plain text. Does not
   * unlock an existing one.
   * @throws RaftStorageError RAFT_STORAGE_CORRUPT, RAFT_STORAGE_SCHEMA, RAFT_STORAGE_KEY, RAFT_STORAGE_FULL
   */
  static async open(path: string, unlockKey?: string): Promise<KeyStore> {
    await makePrivateFolder(dirname(path));
    // A copy left by a crash may have keys in plain text that are encrypted now.
    await removeTemporaries(path);
    const bytes = await readFileIfAny(path);
    if (bytes === undefined) {
      const lock = unlockKey === undefined ? undefined : makeLock(path, unlockKey);
      const keys = { dataKeys: [newKey()], nodeKeys: [newKey()] };
      const file = encryptKeys(keys, lock);
      await replace(path, file);
      return new KeyStore(path, file, keys, lock);
    }
    const read = decodeKeyFile(bytes.toString());
    if (read.kind === 'newer') throw newerSchema(path, read.version);
    if (read.kind === 'damaged') throw corrupt(path, 0, 'the key file is damaged');
    const file = read.keys;
    return new KeyStore(path, file, file.salt === undefined ? file : undefined, undefined);
  }

  /** True until `unlock` succeeds; no key is available before. */
  get locked(): boolean {
    return this.#keys === undefined;
  }

  /** Returns whether the keys are encrypted: a restart then needs the unlock key. */
  get autolock(): boolean {
    return this.#file.salt !== undefined;
  }

  /** @throws RaftStorageError RAFT_STORAGE_KEY: wrong or malformed key; nothing was changed. */
  unlock(unlockKey: string): void {
    const { salt } = this.#file;
    if (salt === undefined) return;
    const lock = makeLock(this.#path, unlockKey, salt);
    this.#keys = {
      dataKeys: this.#decryptKeys('data', this.#file.dataKeys, lock),
      nodeKeys: this.#decryptKeys('node', this.#file.nodeKeys, lock),
    };
    this.#lock = lock;
  }

  /** @throws RaftStorageError RAFT_STORAGE_LOCKED */
  currentKey(): StorageKey {
    return newestOf(this.#opened().dataKeys);
  }

  keyById(id: string): StorageKey | undefined {
    const key = this.#opened().dataKeys.find((one) => one.id === id);
    return key === undefined ? undefined : { id, secret: key.bytes };
  }

  /** Ids of the data keys, oldest first. */
  keyIds(): string[] {
    return this.#opened().dataKeys.map(({ id }) => id);
  }

  /**
   * Removes data keys, except the current one. Files encrypted with them become unreadable: keep those that
   * `DiskStorage.keyIds` lists.
   */
  forget(ids: Iterable<string>): Promise<void> {
    const removed = new Set(ids);
    return this.#change(({ dataKeys, nodeKeys }) => {
      const current = newestOf(dataKeys).id;
      const kept = dataKeys.filter(({ id }) => id === current || !removed.has(id));
      if (kept.length === dataKeys.length) return undefined;
      return { keys: { dataKeys: kept, nodeKeys }, lock: this.#lock };
    });
  }

  /**
   * Encrypts the keys under a new unlock key, or stores them in plain text (`undefined`). If they were in plain text,
   * new data and node keys are added: take a snapshot and wrap all secrets again, then remove the old keys.
   * @throws RaftStorageError RAFT_STORAGE_KEY (malformed unlock key), RAFT_STORAGE_LOCKED, RAFT_STORAGE_FULL
   */
  lock(unlockKey: string | undefined): Promise<void> {
    return this.#change(({ dataKeys, nodeKeys }) => {
      if (unlockKey === undefined) return { keys: { dataKeys, nodeKeys }, lock: undefined };
      const lock = makeLock(this.#path, unlockKey);
      const wasPlain = this.#lock === undefined;
      const keys = wasPlain
        ? { dataKeys: withNew(dataKeys), nodeKeys: withNew(nodeKeys) }
        : { dataKeys, nodeKeys };
      return { keys, lock };
    });
  }

  /**
   * Encrypts a secret of this node, such as the private key of its certificate.
   *
   * @param purpose Authenticated: `unwrapSecret` needs the same value.
   * @returns One line of text.
   */
  wrapSecret(purpose: string, secret: Uint8Array): string {
    const { id, secret: key } = newestOf(this.#opened().nodeKeys);
    return `${id}.${encryptStored(key, secretAad(purpose), secret).toString('base64')}`;
  }

  /** @throws RaftStorageError RAFT_STORAGE_KEY: wrapped by another manager, or for another purpose. */
  unwrapSecret(purpose: string, wrapped: string): Buffer {
    const [id = '', encrypted = ''] = wrapped.split('.');
    const key = this.#opened().nodeKeys.find((one) => one.id === id);
    const bytes = Buffer.from(encrypted, 'base64');
    const secret =
      key === undefined ? undefined : decryptStored(key.bytes, secretAad(purpose), bytes);
    if (secret === undefined)
      throw wrongKey(
        this.#path,
        `the keys in ${this.#path} do not decrypt the secret of this node`,
      );
    return secret;
  }

  /** Removes all node keys except the newest. Call it once all secrets are wrapped with that one. */
  forgetNodeKeys(): Promise<void> {
    return this.#change(({ dataKeys, nodeKeys }) =>
      nodeKeys.length === 1
        ? undefined
        : { keys: { dataKeys, nodeKeys: nodeKeys.slice(-1) }, lock: this.#lock },
    );
  }

  #opened(): DecryptedKeys {
    if (this.#keys === undefined) throw locked(this.#path);
    return this.#keys;
  }

  /** Updates the state in memory only after the file was replaced. */
  #change(decide: (keys: DecryptedKeys) => KeyChange | undefined): Promise<void> {
    return this.#changes.run(async () => {
      const next = decide(this.#opened());
      if (next === undefined) return;
      const file = encryptKeys(next.keys, next.lock);
      await replace(this.#path, file);
      this.#file = file;
      this.#keys = next.keys;
      this.#lock = next.lock;
    });
  }

  #decryptKeys(kind: KeyKind, encrypted: readonly StoredKey[], lock: Lock): StoredKey[] {
    return encrypted.map(({ id, bytes }) => {
      const key = decryptStored(lock.keyEncryptionKey, keyAad(kind, id), bytes);
      if (key === undefined) throw wrongKey(this.#path, 'invalid key');
      return { id, bytes: key };
    });
  }
}

function makeLock(path: string, unlockKey: string, salt: Buffer = randomBytes(SALT_BYTES)): Lock {
  const secret = parseUnlockKey(unlockKey);
  if (secret === undefined) throw wrongKey(path, 'invalid key');
  const derived = hkdfSync('sha256', secret, salt, 'shoal unlock key', KEY_BYTES);
  return { salt, keyEncryptionKey: Buffer.from(derived) };
}

function newKey(): StoredKey {
  return { id: randomBytes(ID_BYTES).toString('hex'), bytes: randomBytes(KEY_BYTES) };
}

/** No new key beyond `FILE_KEYS_MAX`: dropping the oldest could make files unreadable. */
function withNew(keys: readonly StoredKey[]): readonly StoredKey[] {
  return keys.length < FILE_KEYS_MAX ? [...keys, newKey()] : keys;
}

function newestOf(keys: readonly StoredKey[]): StorageKey {
  const newest = keys[keys.length - 1] as StoredKey;
  return { id: newest.id, secret: newest.bytes };
}

function encryptKeys(keys: DecryptedKeys, lock: Lock | undefined): KeyFile {
  if (lock === undefined) return { salt: undefined, ...keys };
  const encryptAll = (kind: KeyKind, list: readonly StoredKey[]) =>
    list.map(({ id, bytes }) => ({
      id,
      bytes: encryptStored(lock.keyEncryptionKey, keyAad(kind, id), bytes),
    }));
  return {
    salt: lock.salt,
    dataKeys: encryptAll('data', keys.dataKeys),
    nodeKeys: encryptAll('node', keys.nodeKeys),
  };
}

async function replace(path: string, file: KeyFile): Promise<void> {
  try {
    await writeFileAtomic(path, encodeKeyFile(file));
  } catch (error) {
    throw orDiskFull(path, error);
  }
}
