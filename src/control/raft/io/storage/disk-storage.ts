import { join } from 'node:path';
import { sumOf } from '../../../../base/collections.ts';
import { errorCode } from '../../../../base/error.ts';
import type { Logger } from '../../../../base/logger.ts';
import { corrupt, diskFull } from '../../core/errors.ts';
import { NO_HARD_STATE, NO_SNAPSHOT, recover, type WalRecovery } from '../../core/wal-recovery.ts';
import type { KeySource } from './encryption.ts';
import { type FileLayer, orDiskFull, realFiles } from './files.ts';
import { SnapshotStore } from './snapshot-store.ts';
import type { RaftStorage } from './storage.ts';
import { rewriteLast, type ScannedLog, scanLog, takeSpare } from './wal-open.ts';
import { SegmentPool } from './wal-segment.ts';
import { type ClosedSegment, WalWriter } from './wal-writer.ts';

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
  return openStorage(config, config.files ?? realFiles).catch((error) => {
    throw orDiskFull(config.dir, error);
  });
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
  /** Oldest first. */
  let segments = closedOf(scanned);
  /** Removes segments one after another. */
  let removing = Promise.resolve();
  const removeBefore = (first: number) => {
    const removed = segments.filter((segment) => segment.sequence < first);
    if (removed.length === 0) return;
    segments = segments.filter((segment) => segment.sequence >= first);
    // Safe to interrupt: none of these segments is needed any more.
    removing = removing.then(async () => {
      try {
        for (const { path } of removed) await files.remove(path);
      } catch (error) {
        log.warn({ errno: errorCode(error) }, 'old log segment not removed');
      }
    });
  };
  const writer = new WalWriter({
    pool,
    keys,
    segmentBytes,
    state: recovered.state,
    isReset: recovered.isReset,
    sequence,
    link: last?.endCrc ?? 0,
    spaceRetryMs: config.spaceRetryMs ?? SPACE_RETRY_MS,
    onDiskSpace: (free) => {
      if (free) log.info({ dir }, 'disk has space again: raft writes resumed');
      else log.error({ dir }, 'disk full: raft writes paused');
    },
    onClosed: (segment) => void segments.push(segment),
    onReset: removeBefore,
  });
  if (last === undefined) await createLog(writer, dir);
  else void pool.prepare(sequence);

  let { restart } = recovered;
  return {
    get restart() {
      return restart;
    },
    releaseRestart() {
      restart = { ...restart, entries: [] };
    },
    write: (write, durable) => writer.write(write, durable),
    saveSnapshot: (meta, data) => snapshots.save(meta, data),
    openSnapshot: () => snapshots.openNewest(),
    receiveSnapshot: (meta, sizeBytes, digest) => snapshots.receive(meta, sizeBytes, digest),
    compact(index) {
      // The fallback snapshot needs the log after it.
      const floor = Math.min(index, snapshots.fallbackIndex);
      const kept = segments.find((segment) => segment.lastIndex > floor);
      // Until the first write of this run, only the last closed segment has the term and the vote.
      removeBefore((kept ?? writer.segment ?? segments.at(-1))?.sequence ?? 0);
    },
    stats() {
      const all = writer.segment ? [...segments, writer.segment] : segments;
      const bytes = sumOf<{ sizeBytes: number }>(all, (one) => one.sizeBytes) + snapshots.bytes;
      return { segments: all.length, bytes, ...writer.counters() };
    },
    keyIds() {
      const ids = [snapshots.keyIds(), segments.map(({ keyId }) => keyId), writer.keyIds()];
      return new Set(ids.flat().filter((id) => id !== ''));
    },
    async close() {
      await writer.close();
      await snapshots.close();
      await removing;
    },
  };
}

/** Writes the first segment of a new log. */
async function createLog(writer: WalWriter, dir: string): Promise<void> {
  const failure = await writer.writeHead();
  if (failure === undefined) return;
  await writer.close();
  throw failure.kind === 'failed' ? failure.error : diskFull(dir);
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
