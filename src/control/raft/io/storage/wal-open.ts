import { join } from 'node:path';
import { crc32 } from 'node:zlib';
import type { Logger } from '../../../../base/logger.ts';
import { corrupt, newerSchema, wrongKey } from '../../core/errors.ts';
import type { SnapshotMeta } from '../../core/types.ts';
import { isSelfContained, type RecoveredSegment } from '../../core/wal-recovery.ts';
import { isZero, type SegmentScan, scanSegment } from '../../core/wal-scan.ts';
import { decodeSegmentHeader, SEGMENT_HEADER_BYTES } from '../../wire/wal-frame.ts';
import type { KeySource } from './encryption.ts';
import { type FileLayer, withFile } from './files.ts';
import { decryptFrame, type Spare, segmentKey, segmentName, sequenceOf } from './wal-segment.ts';

/** Bytes kept of a torn end, for later analysis. */
const BROKEN_BYTES_MAX = 1024 * 1024;
const BROKEN_SUFFIX = '.broken';

export interface FoundSegment {
  readonly sequence: number;
  readonly path: string;
  readonly sizeBytes: number;
}

export interface ScannedLog {
  /** Segments before `run`, covered by the snapshot. */
  readonly older: readonly (FoundSegment & { readonly keyId: string })[];
  /** Segments needed for recovery, in order, without spares. */
  readonly run: readonly (RecoveredSegment & { readonly keyId: string })[];
  /** Preallocated segment, never written. */
  readonly spare: FoundSegment | undefined;
  /** Segment whose first frame is torn: nothing in it was ever acknowledged. */
  readonly headless: FoundSegment | undefined;
}

interface Tools {
  readonly folder: string;
  readonly files: FileLayer;
  readonly keys: KeySource;
}

/**
 * Reads segments from the newest back to the first that recovery from `snapshot` needs.
 * @throws RaftStorageError RAFT_STORAGE_CORRUPT, RAFT_STORAGE_KEY, RAFT_STORAGE_SCHEMA
 */
export async function scanLog(
  tools: Tools,
  snapshot: SnapshotMeta,
  segmentBytes: number,
): Promise<ScannedLog> {
  // If the process ended right after a rename, the new name is not durable yet.
  await tools.files.syncFolder(tools.folder);
  const found: FoundSegment[] = [];
  for (const { name, sizeBytes } of await tools.files.list(tools.folder)) {
    const path = join(tools.folder, name);
    const sequence = sequenceOf(name);
    if (sequence !== undefined) found.push({ sequence, path, sizeBytes });
    else if (name.endsWith('.tmp')) await tools.files.remove(path);
  }
  let spare: FoundSegment | undefined;
  let headless: FoundSegment | undefined;
  const run: (RecoveredSegment & { keyId: string })[] = [];
  for (let i = found.length - 1; i >= 0; i--) {
    const segment = found[i] as FoundSegment;
    const read = await readSegment(tools, segment);
    if (read === undefined) {
      if (spare !== undefined || headless !== undefined || run.length > 0)
        throw corrupt(segment.path, 0, 'the log is damaged: unexpected empty segment');
      spare = segment;
      found.length = i;
      continue;
    }
    const { head, end } = read;
    // A power failure tears a frame within the preallocated file, but never shortens that.
    if (end.kind === 'torn' && segment.sizeBytes < segmentBytes)
      throw corrupt(segment.path, end.offsetBytes, 'the log is truncated');
    if (head === undefined) {
      if (end.kind !== 'torn' || spare !== undefined || headless !== undefined || run.length > 0)
        throw corrupt(segment.path, SEGMENT_HEADER_BYTES, 'the log is damaged');
      headless = segment;
      found.length = i;
      continue;
    }
    run.unshift({ ...read, head, file: segment.path, sequence: segment.sequence });
    if (isSelfContained(head, snapshot)) break;
  }
  const last = run[run.length - 1];
  const next = spare ?? headless;
  const expected = (last?.sequence ?? 0) + 1;
  if (next !== undefined && next.sequence !== expected)
    throw corrupt(join(tools.folder, segmentName(expected)), 0, 'a segment of the log is missing');
  const older: (FoundSegment & { keyId: string })[] = [];
  for (const segment of found.slice(0, found.length - run.length))
    older.push({ ...segment, keyId: await readKeyId(tools, segment) });
  return { older, run, spare, headless };
}

const readStart = (files: FileLayer, path: string, lengthBytes: number) =>
  withFile(files, path, 'read', (file) => file.read(0, lengthBytes));

/** Key of a segment that is not needed for recovery. A damaged header is ignored. */
async function readKeyId({ files }: Tools, { path }: FoundSegment): Promise<string> {
  const bytes = await readStart(files, path, SEGMENT_HEADER_BYTES);
  const read = decodeSegmentHeader(bytes, crc32);
  return read.kind === 'header' ? read.header.keyId : '';
}

/** Returns `undefined` if the file contains only zeros. */
async function readSegment(
  { files, keys }: Tools,
  { path, sizeBytes, sequence }: FoundSegment,
): Promise<(SegmentScan & { readonly keyId: string }) | undefined> {
  const bytes = await readStart(files, path, sizeBytes);
  if (isZero(bytes, 0, Math.min(SEGMENT_HEADER_BYTES, bytes.length))) {
    if (isZero(bytes, 0, bytes.length)) return undefined;
    // The first write was torn: the header's sector is missing, a later one was written.
    return { ...NO_VALID_FRAME, keyId: '' };
  }
  const read = decodeSegmentHeader(bytes, crc32);
  if (read.kind === 'newer') throw newerSchema(path, read.version);
  if (read.kind === 'damaged' || read.header.sequence !== sequence)
    throw corrupt(path, 0, 'the header of the log segment is damaged');
  const { keyId, salt } = read.header;
  const key = keys.keyById(keyId);
  if (key === undefined)
    throw wrongKey(path, `this manager does not have the key ${keyId} of ${path}`);
  const frameKey = segmentKey(key, salt, sequence);
  const decrypt = (frame: Parameters<typeof decryptFrame>[1]) =>
    decryptFrame(bytes, frame, frameKey);
  const scan = scanSegment(bytes, sequence, { crc32, decrypt });
  if (scan.end.kind === 'wrong_key')
    throw wrongKey(path, `the key ${keyId} of this manager does not decrypt ${path}`);
  return { ...scan, keyId };
}

const NO_VALID_FRAME: SegmentScan = {
  head: undefined,
  records: [],
  link: 0,
  endCrc: 0,
  usedBytes: SEGMENT_HEADER_BYTES,
  end: { kind: 'torn', offsetBytes: SEGMENT_HEADER_BYTES },
};

/**
 * Makes the last segment durable as it was read, and removes a torn end.
 *
 * The content may come from the page cache only: pages of a failed flush stay there, marked as clean. So it is written
 * again before the flush.
 */
export function rewriteLast(tools: Tools, log: Logger, last: RecoveredSegment): Promise<void> {
  return withFile(tools.files, last.file, 'update', async (file) => {
    if (last.end.kind === 'torn') {
      const rest = await file.read(last.end.offsetBytes, BROKEN_BYTES_MAX);
      await keepBroken(tools, last.file, rest);
      const { offsetBytes } = last.end;
      log.warn({ file: last.file, offsetBytes }, 'torn end of the log removed');
    }
    const valid = await file.read(0, last.usedBytes);
    await file.write(valid, 0);
    // The new size could reach the disk before the content, and a short file with a torn frame counts as damaged.
    await file.sync();
    await file.truncate(last.usedBytes);
    await file.sync();
  });
}

/** Saves removed bytes for later analysis, in place of those saved before. */
async function keepBroken({ folder, files }: Tools, path: string, bytes: Buffer): Promise<void> {
  for (const { name } of await files.list(folder))
    if (name.endsWith(BROKEN_SUFFIX)) await files.remove(join(folder, name));
  // Optional: ignored if the disk is full.
  await withFile(files, path + BROKEN_SUFFIX, 'create', (file) => file.write(bytes, 0)).catch(
    () => {},
  );
}

/** Opens the spare segment. Removes one with a torn first frame, or with another size. */
export async function takeSpare(
  tools: Tools,
  { spare, headless }: ScannedLog,
  segmentBytes: number,
): Promise<Spare | undefined> {
  const { files, folder } = tools;
  if (headless !== undefined) {
    await keepBroken(tools, headless.path, await readStart(files, headless.path, BROKEN_BYTES_MAX));
    await files.remove(headless.path);
    await files.syncFolder(folder);
  }
  if (spare === undefined) return undefined;
  if (spare.sizeBytes === segmentBytes)
    return { ...spare, file: await files.open(spare.path, 'durable') };
  await files.remove(spare.path);
  await files.syncFolder(folder);
  return undefined;
}
