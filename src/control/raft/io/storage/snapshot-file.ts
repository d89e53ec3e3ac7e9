import { createHash, type Hash, randomBytes } from 'node:crypto';
import { crc32 } from 'node:zlib';
import { codec } from '../../../../base/codec.ts';
import { decryptStored, encryptStored } from '../../../../base/io/aead.ts';
import { corrupt, newerSchema, wrongKey } from '../../core/errors.ts';
import type { SnapshotMeta } from '../../core/types.ts';
import {
  CHUNK_BYTES,
  contentBytes,
  decodeSnapshotHeader,
  encodeSnapshotHeader,
  partAad,
  SNAPSHOT_DESCRIPTION,
  SNAPSHOT_HEADER_BYTES,
  SNAPSHOT_TRAILER,
  type SnapshotDescription,
  TRAILER_BYTES,
} from '../../wire/snapshot-file.ts';
import { SALT_BYTES, WAL_ENCRYPTION_OVERHEAD_BYTES } from '../../wire/wal-frame.ts';
import { fileKey, type KeySource, type StorageKey } from './encryption.ts';
import type { FileLayer, StorageFile } from './files.ts';
import type { SnapshotReader } from './storage.ts';

const ENCRYPTED_CHUNK_BYTES = CHUNK_BYTES + WAL_ENCRYPTION_OVERHEAD_BYTES;
/** Flush interval while writing: one long flush at the end would delay flushes of the log. */
const SYNC_EVERY_CHUNKS = 32;

function contentKey(key: StorageKey, salt: Uint8Array): Buffer {
  return fileKey(key, salt, 'raft snapshot');
}

interface SnapshotHead {
  readonly description: SnapshotDescription;
  readonly keyId: string;
  readonly key: Buffer;
  /** Offset of the first chunk. */
  readonly startBytes: number;
}

async function readHead(file: StorageFile, path: string, keys: KeySource): Promise<SnapshotHead> {
  const read = decodeSnapshotHeader(await file.read(0, SNAPSHOT_HEADER_BYTES), crc32);
  if (read.kind === 'newer') throw newerSchema(path, read.version);
  if (read.kind === 'damaged') throw corrupt(path, 0, 'the header of the snapshot is damaged');
  const { descriptionBytes, keyId, salt } = read.header;
  const dataKey = keys.keyById(keyId);
  if (dataKey === undefined)
    throw wrongKey(path, `this manager does not have the key ${keyId} of ${path}`);
  const key = contentKey(dataKey, salt);
  const encrypted = await file.read(SNAPSHOT_HEADER_BYTES, descriptionBytes);
  const plain = decryptStored(key, partAad('description', 0), encrypted);
  const description = plain && codec.decode(SNAPSHOT_DESCRIPTION, plain);
  if (description === undefined)
    throw corrupt(path, SNAPSHOT_HEADER_BYTES, 'the description of the snapshot is damaged');
  return { description, keyId, key, startBytes: SNAPSHOT_HEADER_BYTES + descriptionBytes };
}

/** A snapshot file being written; valid only after `finish`. */
export class SnapshotFileWriter {
  readonly path: string;
  readonly keyId: string;
  readonly #file: StorageFile;
  readonly #key: Buffer;
  readonly #startBytes: number;
  readonly #hash: Hash;
  #chunks: number;
  readonly #buffer = Buffer.allocUnsafe(CHUNK_BYTES);
  #buffered = 0;
  #closed = false;

  private constructor(
    path: string,
    file: StorageFile,
    head: Omit<SnapshotHead, 'description'>,
    hash: Hash,
    chunks: number,
  ) {
    this.path = path;
    this.keyId = head.keyId;
    this.#file = file;
    this.#key = head.key;
    this.#startBytes = head.startBytes;
    this.#hash = hash;
    this.#chunks = chunks;
  }

  static async create(
    files: FileLayer,
    path: string,
    key: StorageKey,
    description: SnapshotDescription,
  ): Promise<SnapshotFileWriter> {
    const salt = randomBytes(SALT_BYTES);
    const partKey = contentKey(key, salt);
    // Nonces are random: a resumed file may get other content at the same position, so a counter could repeat.
    const plain = codec.encode(SNAPSHOT_DESCRIPTION, description);
    const encrypted = encryptStored(partKey, partAad('description', 0), plain);
    const header = { descriptionBytes: encrypted.length, keyId: key.id, salt };
    const file = await files.open(path, 'create');
    try {
      await file.write(Buffer.concat([encodeSnapshotHeader(header, crc32), encrypted]), 0);
    } catch (error) {
      await file.close();
      throw error;
    }
    const startBytes = SNAPSHOT_HEADER_BYTES + encrypted.length;
    const head = { keyId: key.id, key: partKey, startBytes };
    return new SnapshotFileWriter(path, file, head, createHash('sha256'), 0);
  }

  /**
   * Resumes an abandoned file after its last complete chunk. `undefined` if its description or key differs from the
   * current one, or if it is damaged.
   */
  static async resume(
    files: FileLayer,
    path: string,
    keys: KeySource,
    wanted: SnapshotDescription,
  ): Promise<SnapshotFileWriter | undefined> {
    const file = await files.open(path, 'update');
    try {
      const head = await readHead(file, path, keys);
      const encode = (one: SnapshotDescription) => codec.encode(SNAPSHOT_DESCRIPTION, one);
      const same = encode(head.description).equals(encode(wanted));
      if (same && head.keyId === keys.currentKey().id) {
        const hash = createHash('sha256');
        const chunks = await readCompleteChunks(file, head, wanted.sizeBytes, hash);
        await file.truncate(head.startBytes + chunks * ENCRYPTED_CHUNK_BYTES);
        return new SnapshotFileWriter(path, file, head, hash, chunks);
      }
    } catch {
      // Unreadable: start over.
    }
    await file.close();
    return undefined;
  }

  get sizeBytes(): number {
    return this.#chunks * CHUNK_BYTES + this.#buffered;
  }

  async append(bytes: Uint8Array): Promise<void> {
    let at = 0;
    while (at < bytes.length) {
      const count = Math.min(bytes.length - at, CHUNK_BYTES - this.#buffered);
      this.#buffer.set(bytes.subarray(at, at + count), this.#buffered);
      this.#buffered += count;
      at += count;
      if (this.#buffered === CHUNK_BYTES) await this.#writeChunk();
    }
  }

  /** Writes the trailer and flushes the file. @returns SHA-256 of the content. */
  async finish(): Promise<Buffer> {
    const sizeBytes = this.sizeBytes;
    if (this.#buffered > 0) await this.#writeChunk();
    const digest = this.#hash.digest();
    const trailer = codec.encode(SNAPSHOT_TRAILER, { sizeBytes, digest });
    const at = this.#startBytes + sizeBytes + this.#chunks * WAL_ENCRYPTION_OVERHEAD_BYTES;
    await this.#file.write(encryptStored(this.#key, partAad('trailer', this.#chunks), trailer), at);
    await this.#file.sync();
    await this.close();
    return digest;
  }

  async close(): Promise<void> {
    if (this.#closed) return;
    this.#closed = true;
    await this.#file.close();
  }

  async #writeChunk(): Promise<void> {
    const plain = this.#buffer.subarray(0, this.#buffered);
    this.#hash.update(plain);
    const encrypted = encryptStored(this.#key, partAad('chunk', this.#chunks), plain);
    await this.#file.write(encrypted, this.#startBytes + this.#chunks * ENCRYPTED_CHUNK_BYTES);
    this.#chunks++;
    this.#buffered = 0;
    if (this.#chunks % SYNC_EVERY_CHUNKS === 0) await this.#file.sync();
  }
}

async function readCompleteChunks(
  file: StorageFile,
  head: SnapshotHead,
  sizeBytes: number,
  hash: Hash,
): Promise<number> {
  const most = Math.floor(sizeBytes / CHUNK_BYTES);
  let chunks = 0;
  while (chunks < most) {
    const at = head.startBytes + chunks * ENCRYPTED_CHUNK_BYTES;
    const encrypted = await file.read(at, ENCRYPTED_CHUNK_BYTES);
    const plain =
      encrypted.length === ENCRYPTED_CHUNK_BYTES
        ? decryptStored(head.key, partAad('chunk', chunks), encrypted)
        : undefined;
    if (plain === undefined) break;
    hash.update(plain);
    chunks++;
  }
  return chunks;
}

type Trailer = Pick<SnapshotReader, 'sizeBytes' | 'digest'>;

/** A complete snapshot file. */
export class SnapshotFileReader implements SnapshotReader {
  readonly meta: SnapshotMeta;
  readonly sizeBytes: number;
  readonly digest: Uint8Array;
  readonly keyId: string;
  readonly #path: string;
  readonly #file: StorageFile;
  readonly #head: SnapshotHead;
  /** Last chunk read: consecutive small reads decrypt it once. */
  #chunk: { readonly number: number; readonly plain: Buffer } | undefined;

  private constructor(path: string, file: StorageFile, head: SnapshotHead, trailer: Trailer) {
    this.meta = head.description.meta;
    this.sizeBytes = trailer.sizeBytes;
    this.digest = trailer.digest;
    this.keyId = head.keyId;
    this.#path = path;
    this.#file = file;
    this.#head = head;
  }

  /** @throws RaftStorageError RAFT_STORAGE_CORRUPT, RAFT_STORAGE_KEY, RAFT_STORAGE_SCHEMA */
  static async open(
    files: FileLayer,
    path: string,
    fileBytes: number,
    keys: KeySource,
  ): Promise<SnapshotFileReader> {
    const file = await files.open(path, 'read');
    try {
      const head = await readHead(file, path, keys);
      const trailerAt = fileBytes - TRAILER_BYTES - WAL_ENCRYPTION_OVERHEAD_BYTES;
      const content = contentBytes(trailerAt - head.startBytes);
      const encrypted = await file.read(
        Math.max(0, trailerAt),
        TRAILER_BYTES + WAL_ENCRYPTION_OVERHEAD_BYTES,
      );
      const chunks = Math.ceil((content ?? 0) / CHUNK_BYTES);
      const plain = decryptStored(head.key, partAad('trailer', chunks), encrypted);
      const trailer = plain && codec.decode(SNAPSHOT_TRAILER, plain);
      if (trailer === undefined || trailer.sizeBytes !== content)
        throw corrupt(path, Math.max(0, trailerAt), 'the end of the snapshot is damaged');
      return new SnapshotFileReader(path, file, head, trailer);
    } catch (error) {
      await file.close();
      throw error;
    }
  }

  async read(offsetBytes: number, lengthBytes: number): Promise<Uint8Array> {
    const end = Math.min(offsetBytes + lengthBytes, this.sizeBytes);
    const parts: Buffer[] = [];
    let at = offsetBytes;
    while (at < end) {
      const number = Math.floor(at / CHUNK_BYTES);
      const plain = await this.#readChunk(number);
      const start = at - number * CHUNK_BYTES;
      const part = plain.subarray(start, Math.min(plain.length, end - number * CHUNK_BYTES));
      parts.push(part);
      at += part.length;
    }
    return parts.length === 1 ? (parts[0] as Buffer) : Buffer.concat(parts);
  }

  /** Reads the whole content and compares its digest. @throws RaftStorageError RAFT_STORAGE_CORRUPT */
  async verify(): Promise<void> {
    const hash = createHash('sha256');
    for (let at = 0; at < this.sizeBytes; at += CHUNK_BYTES)
      hash.update(await this.read(at, CHUNK_BYTES));
    if (!hash.digest().equals(this.digest))
      throw corrupt(this.#path, 0, 'the content of the snapshot is damaged');
  }

  close(): Promise<void> {
    return this.#file.close();
  }

  async #readChunk(number: number): Promise<Buffer> {
    if (this.#chunk?.number === number) return this.#chunk.plain;
    const plainBytes = Math.min(CHUNK_BYTES, this.sizeBytes - number * CHUNK_BYTES);
    const at = this.#head.startBytes + number * ENCRYPTED_CHUNK_BYTES;
    const encrypted = await this.#file.read(at, plainBytes + WAL_ENCRYPTION_OVERHEAD_BYTES);
    const plain = decryptStored(this.#head.key, partAad('chunk', number), encrypted);
    if (plain === undefined) throw corrupt(this.#path, at, 'the snapshot is damaged');
    this.#chunk = { number, plain };
    return plain;
  }
}
