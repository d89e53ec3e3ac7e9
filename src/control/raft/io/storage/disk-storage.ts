import { join } from 'node:path';
import { errorCode } from '../../../../base/error.js';
import type { Logger } from '../../../../base/logger.js';
import { corrupt, diskFull } from '../../core/errors.js';
import type { LogIndex, RaftRestart, SnapshotMeta } from '../../core/types.js';
import { NO_HARD_STATE, NO_SNAPSHOT, recover, type WalRecovery } from '../../core/wal-recovery.js';
import type { KeySource } from './encryption.js';
import { type FileLayer, isSpaceError, realFiles } from './files.js';
import { SnapshotStore } from './snapshot-store.js';
import type {
  RaftStorage,
  SnapshotReader,
  SnapshotWriter,
  StorageFailure,
  StorageStats,
  StorageWrite,
} from './storage.js';
import { rewriteLast, type ScannedLog, scanLog, takeSpare } from './wal-open.js';
import { SegmentPool } from './wal-segment.js';
import { type ClosedSegment, WalWriter } from './wal-writer.js';

const SEGMENT_BYTES = 16 * 1024 * 1024;
/** The older snapshot, with the log after it, is the fallback if the newest one is damaged. */
const KEEP_SNAPSHOTS = 2;
const SPACE_RETRY_MS = 1_000;

export interface RaftStorageConfig {
  /** Created with mode 0700 if missing. Must be used by one storage only. */
  readonly dir: string;
  readonly keys: KeySource;
  readonly log: Logger;
  readonly segmentBytes?: number;
  /** Snapshots to keep beside the newest. One is always kept. */
  readonly oldSnapshots?: (() => number) | undefined;
  /** Interval of checks for free space while the disk is full. */
  readonly spaceRetryMs?: number;
  readonly files?: FileLayer;
}

/** Storage in files: write-ahead log, snapshots. */
export interface DiskStorage extends RaftStorage {
  /** Keys in use by stored files. All others may be removed. */
  keyIds(): ReadonlySet<string>;
}

/**
 * @throws RaftStorageError RAFT_STORAGE_CORRUPT, RAFT_STORAGE_SCHEMA, RAFT_STORAGE_KEY, RAFT_STORAGE_LOCKED,
 * RAFT_STORAGE_FULL (no space for a new log).
 */
export async function openRaftStorage(config: RaftStorageConfig): Promise<DiskStorage> {
  // Throws if the keys are locked, before any file is touched.
  config.keys.currentKey();
  const files = config.files ?? realFiles;
  try {
    return await openStorage(config, files);
  } catch (error) {
    throw isSpaceError(error) ? diskFull(config.dir, error) : error;
  }
}

async function openStorage(config: RaftStorageConfig, files: FileLayer): Promise<DiskStorage> {
  const { dir, keys, log } = config;
  const segmentBytes = config.segmentBytes ?? SEGMENT_BYTES;
  const folder = join(dir, 'log');
  await files.makeFolder(folder);
  const tools = { folder, files, keys };
  const snapshots = await SnapshotStore.open({
    folder: join(dir, 'snapshots'),
    files,
    keys,
    log,
    keep: () => Math.max(KEEP_SNAPSHOTS, 1 + (config.oldSnapshots?.() ?? 0)),
  });
  const scanned = await scanLog(tools, snapshots.newest, segmentBytes);
  const recovered = recoverLog(scanned, snapshots, folder);
  const last = scanned.run[scanned.run.length - 1];
  if (last !== undefined) await rewriteLast(tools, log, last);
  const spare = await takeSpare(tools, scanned, segmentBytes);
  const pool = new SegmentPool(folder, files, segmentBytes, spare);
  const sequence = (last?.sequence ?? 0) + 1;
  const storage = new WalStorage(config, files, snapshots, pool, recovered, scanned, sequence);
  if (last === undefined) await storage.create();
  else void pool.prepare(sequence);
  return storage;
}

type Restarted = Extract<WalRecovery, { readonly kind: 'restart' }>;

function recoverLog({ run }: ScannedLog, snapshots: SnapshotStore, folder: string): Restarted {
  if (run.length === 0 && snapshots.newest.index === 0 && snapshots.damage === undefined) {
    const state = { hardState: NO_HARD_STATE, base: NO_SNAPSHOT, lastIndex: 0, lastTerm: 0 };
    const restart = { hardState: NO_HARD_STATE, snapshot: NO_SNAPSHOT, entries: [] };
    return { kind: 'restart', restart, state, isReset: true, torn: undefined };
  }
  const recovery = recover(run, snapshots.newest);
  if (recovery.kind === 'restart') return recovery;
  // The newest snapshot is damaged, and the log does not reach back to the older one.
  if (snapshots.damage !== undefined) throw snapshots.damage;
  throw corrupt(recovery.file || folder, recovery.offsetBytes, recovery.reason);
}

class WalStorage implements DiskStorage {
  readonly restart: RaftRestart;
  readonly #dir: string;
  readonly #files: FileLayer;
  readonly #log: Logger;
  readonly #snapshots: SnapshotStore;
  readonly #writer: WalWriter;
  /** Oldest first. */
  #segments: ClosedSegment[];
  /** Removes segments one after another. */
  #removing: Promise<void> = Promise.resolve();

  constructor(
    config: RaftStorageConfig,
    files: FileLayer,
    snapshots: SnapshotStore,
    pool: SegmentPool,
    recovered: Restarted,
    scanned: ScannedLog,
    sequence: number,
  ) {
    this.restart = recovered.restart;
    this.#dir = config.dir;
    this.#files = files;
    this.#log = config.log;
    this.#snapshots = snapshots;
    this.#segments = closedOf(scanned);
    this.#writer = new WalWriter({
      pool,
      keys: config.keys,
      segmentBytes: config.segmentBytes ?? SEGMENT_BYTES,
      state: recovered.state,
      isReset: recovered.isReset,
      sequence,
      link: scanned.run[scanned.run.length - 1]?.endCrc ?? 0,
      spaceRetryMs: config.spaceRetryMs ?? SPACE_RETRY_MS,
      onDiskSpace: (free) => {
        if (free) config.log.info({ dir: config.dir }, 'disk has space again: raft writes resumed');
        else config.log.error({ dir: config.dir }, 'disk full: raft writes paused');
      },
      onClosed: (segment) => void this.#segments.push(segment),
      onReset: (first) => this.#removeWhere((segment) => segment.sequence < first),
    });
  }

  /** Writes the first segment of a new log. */
  async create(): Promise<void> {
    const failure = await this.#writer.writeHead();
    if (failure === undefined) return;
    await this.#writer.close();
    throw failure.kind === 'failed' ? failure.error : diskFull(this.#dir);
  }

  write(write: StorageWrite, durable: (failure?: StorageFailure) => void): void {
    this.#writer.write(write, durable);
  }

  saveSnapshot(
    meta: SnapshotMeta,
    data: AsyncIterable<Uint8Array> | Iterable<Uint8Array>,
  ): Promise<void> {
    return this.#snapshots.save(meta, data);
  }

  openSnapshot(): Promise<SnapshotReader | undefined> {
    return this.#snapshots.openNewest();
  }

  receiveSnapshot(
    meta: SnapshotMeta,
    sizeBytes: number,
    digest?: Uint8Array,
  ): Promise<SnapshotWriter> {
    return this.#snapshots.receive(meta, sizeBytes, digest);
  }

  compact(index: LogIndex): void {
    // The fallback snapshot needs the log after it.
    const floor = Math.min(index, this.#snapshots.fallbackIndex);
    const kept = this.#segments.findIndex((segment) => segment.lastIndex > floor);
    // Until the first write of this run, only the last closed segment has the term and the vote.
    const first = this.#segments[kept] ?? this.#writer.segment ?? this.#segments.at(-1);
    this.#removeWhere((segment) => segment.sequence < (first?.sequence ?? 0));
  }

  stats(): StorageStats {
    const current = this.#writer.segment;
    const bytes = this.#segments.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0);
    return {
      segments: this.#segments.length + (current === undefined ? 0 : 1),
      bytes: bytes + (current?.sizeBytes ?? 0) + this.#snapshots.bytes,
      ...this.#writer.counters(),
    };
  }

  keyIds(): ReadonlySet<string> {
    const ids = new Set(this.#snapshots.keyIds());
    for (const { keyId } of this.#segments) ids.add(keyId);
    for (const keyId of this.#writer.keyIds()) ids.add(keyId);
    ids.delete('');
    return ids;
  }

  async close(): Promise<void> {
    await this.#writer.close();
    await this.#snapshots.close();
    await this.#removing;
  }

  #removeWhere(matches: (segment: ClosedSegment) => boolean): void {
    const removed = this.#segments.filter(matches);
    if (removed.length === 0) return;
    this.#segments = this.#segments.filter((segment) => !matches(segment));
    // Safe to interrupt: none of these segments is needed any more.
    this.#removing = this.#removing.then(async () => {
      try {
        for (const { path } of removed) await this.#files.remove(path);
      } catch (error) {
        this.#log.warn({ errno: errorCode(error) }, 'old log segment not removed');
      }
    });
  }
}

function closedOf({ older, run }: ScannedLog): ClosedSegment[] {
  const [first] = run;
  const closed: ClosedSegment[] = [];
  // Segments that were not read contain entries from before the first one that was.
  const covered = first === undefined || first.head.isReset ? 0 : first.head.lastIndex;
  for (const segment of older) closed.push({ ...segment, lastIndex: covered });
  for (const { sequence, file, usedBytes, keyId, head, records } of run) {
    let lastIndex = head.lastIndex;
    for (const { record } of records) {
      const end = record.kind === 'entries' ? record.entries[record.entries.length - 1] : undefined;
      lastIndex = Math.max(lastIndex, end?.index ?? 0);
    }
    closed.push({ sequence, path: file, sizeBytes: usedBytes, keyId, lastIndex });
  }
  return closed;
}
