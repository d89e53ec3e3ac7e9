import { createSecretKey, type KeyObject, randomBytes } from 'node:crypto';
import { join } from 'node:path';
import { crc32 } from 'node:zlib';
import { decryptAead, encryptAead } from '../../../../base/io/aead.ts';
import { SingleFlight } from '../../../../base/io/single-flight.ts';
import {
  encodeSegmentHeader,
  FRAME_AAD_BYTES,
  type Frame,
  finishFrame,
  frameBytes,
  SALT_BYTES,
  SEGMENT_HEADER_BYTES,
  WAL_FRAME_HEADER_BYTES,
  writeFrameHeader,
} from '../../wire/wal-frame.ts';
import { fileKey, frameNonce, type StorageKey } from './encryption.ts';
import { type FileLayer, isSpaceError, type StorageFile, withFile } from './files.ts';

export function segmentKey(key: StorageKey, salt: Uint8Array, sequence: number): Buffer {
  return fileKey(key, salt, `raft log segment ${sequence}`);
}

export function decryptFrame(bytes: Buffer, frame: Frame, key: Uint8Array): Buffer | undefined {
  const { offset, counter, endOffset } = frame;
  const aad = bytes.subarray(offset, offset + FRAME_AAD_BYTES);
  const encrypted = bytes.subarray(offset + WAL_FRAME_HEADER_BYTES, endOffset);
  return decryptAead(key, frameNonce(counter), aad, encrypted);
}

/** The segment being written. Appends frames one at a time: each is durable before the next is written. */
export class WalSegment {
  readonly sequence: number;
  readonly keyId: string;
  readonly spare: Spare;
  readonly #key: KeyObject;
  readonly #header: Buffer;
  #sizeBytes: number;
  #offset = SEGMENT_HEADER_BYTES;
  /** Also incremented by failed writes, so that no nonce is reused. */
  #counter = 0;
  #endCrc: number;
  #written = false;
  /** End of the range that a failed write may have changed; 0 if none. */
  #dirtyEnd = 0;

  /** @param link `crc` of the last frame of the previous segment. */
  constructor(spare: Spare, key: StorageKey, link: number) {
    this.spare = spare;
    this.sequence = spare.sequence;
    this.keyId = key.id;
    const salt = randomBytes(SALT_BYTES);
    this.#key = createSecretKey(segmentKey(key, salt, spare.sequence));
    this.#header = encodeSegmentHeader({ sequence: spare.sequence, keyId: key.id, salt }, crc32);
    this.#sizeBytes = spare.sizeBytes;
    this.#endCrc = link;
  }

  get endCrc(): number {
    return this.#endCrc;
  }

  get sizeBytes(): number {
    return this.#sizeBytes;
  }

  /** Returns whether the allocated space suffices for `plainBytes` of content, leaving `reserveBytes`. */
  hasSpace(plainBytes: number, reserveBytes: number): boolean {
    return this.#offset + frameBytes(plainBytes) + reserveBytes <= this.#sizeBytes;
  }

  /**
   * Resolves when the frame is durable. On failure the segment is unchanged. Extends the file if the frame does not
   * fit.
   */
  async append(plain: readonly Uint8Array[]): Promise<void> {
    const { file } = this.spare;
    if (this.#dirtyEnd > 0) {
      // Recovery detects a torn frame by its missing sectors, which must be zeros.
      await file.write(Buffer.alloc(this.#dirtyEnd - this.#offset), this.#offset);
      this.#dirtyEnd = 0;
    }
    let plainBytes = 0;
    for (const part of plain) plainBytes += part.length;
    const headerBytes = this.#written ? 0 : SEGMENT_HEADER_BYTES;
    const bytes = Buffer.allocUnsafe(headerBytes + frameBytes(plainBytes));
    if (!this.#written) this.#header.copy(bytes);
    const crc = this.#writeFrame(bytes, headerBytes, plain, plainBytes);
    const start = this.#offset - headerBytes;
    const end = start + bytes.length;
    try {
      await file.write(bytes, start);
    } catch (error) {
      this.#dirtyEnd = end;
      throw error;
    }
    this.#written = true;
    this.#endCrc = crc;
    this.#offset = end;
    this.#sizeBytes = Math.max(this.#sizeBytes, end);
  }

  #writeFrame(
    target: Buffer,
    offset: number,
    plain: readonly Uint8Array[],
    plainBytes: number,
  ): number {
    const counter = this.#counter++;
    writeFrameHeader(target, offset, plainBytes, counter, this.#endCrc);
    const aad = target.subarray(offset, offset + FRAME_AAD_BYTES);
    const at = offset + WAL_FRAME_HEADER_BYTES;
    encryptAead(target, at, this.#key, frameNonce(counter), aad, plain);
    return finishFrame(target, offset, this.sequence, crc32);
  }

  close(): Promise<void> {
    return this.spare.file.close();
  }
}

/** Zeros are written in pieces of this size, so that log flushes are not delayed by all of them. */
const FILL_BYTES = 1024 * 1024;
const SEGMENT_SUFFIX = '.wal';

export function segmentName(sequence: number): string {
  return `${sequence.toString(16).padStart(12, '0')}${SEGMENT_SUFFIX}`;
}

/** Returns `undefined` if the file is not a segment. */
export function sequenceOf(name: string): number | undefined {
  const digits = /^([0-9a-f]{12})\.wal$/.exec(name)?.[1];
  return digits === undefined ? undefined : Number.parseInt(digits, 16);
}

/** Preallocated segment: a durable file of zeros. */
export interface Spare {
  readonly sequence: number;
  readonly path: string;
  /** Opened in `durable` mode. */
  readonly file: StorageFile;
  readonly sizeBytes: number;
}

/**
 * Preallocates the next segment. Writing to allocated blocks needs no metadata update, which doubles the flush rate,
 * and cannot fail for lack of space.
 */
export class SegmentPool {
  readonly #folder: string;
  readonly #files: FileLayer;
  readonly #segmentBytes: number;
  #spare: Spare | undefined;
  readonly #preparing = new SingleFlight<void>();
  #failure: unknown;

  /** @param spare Found when the log was opened. */
  constructor(folder: string, files: FileLayer, segmentBytes: number, spare: Spare | undefined) {
    this.#folder = folder;
    this.#files = files;
    this.#segmentBytes = segmentBytes;
    this.#spare = spare;
  }

  get hasSpare(): boolean {
    return this.#spare !== undefined;
  }

  /** Starts preallocating segment `sequence` in the background, unless a spare exists. */
  prepare(sequence: number): Promise<void> {
    if (this.#spare !== undefined) return Promise.resolve();
    return this.#preparing.run(() => this.#make(sequence));
  }

  /**
   * Takes the spare, waiting if it is being preallocated. `undefined` if the disk was full.
   * @throws Error for any other disk error.
   */
  async take(): Promise<Spare | undefined> {
    await this.#preparing.current;
    if (this.#failure !== undefined) throw this.#failure;
    const spare = this.#spare;
    this.#spare = undefined;
    return spare;
  }

  /** Removes a spare after a failed write: it may contain other bytes than zeros. */
  async discard(spare: Spare): Promise<void> {
    await spare.file.close();
    await this.#files.remove(spare.path);
    await this.#files.syncFolder(this.#folder);
  }

  async close(): Promise<void> {
    await this.#preparing.current;
    await this.#spare?.file.close();
    this.#spare = undefined;
  }

  async #make(sequence: number): Promise<void> {
    const path = join(this.#folder, segmentName(sequence));
    const temporary = `${path}.tmp`;
    try {
      await fillWithZeros(this.#files, temporary, this.#segmentBytes);
      await this.#files.rename(temporary, path);
      await this.#files.syncFolder(this.#folder);
      const file = await this.#files.open(path, 'durable');
      this.#spare = { sequence, path, file, sizeBytes: this.#segmentBytes };
    } catch (error) {
      if (!isSpaceError(error)) this.#failure = error;
      // Frees the space that it occupies.
      await this.#files.remove(temporary).catch(() => {});
    }
  }
}

function fillWithZeros(files: FileLayer, path: string, sizeBytes: number): Promise<void> {
  return withFile(files, path, 'create', async (file) => {
    const zeros = Buffer.alloc(Math.min(FILL_BYTES, sizeBytes));
    for (let at = 0; at < sizeBytes; at += zeros.length)
      await file.write(zeros.subarray(0, Math.min(zeros.length, sizeBytes - at)), at);
    await file.sync();
  });
}
