import { watch } from 'node:fs';
import { type FileHandle, open, readdir, stat } from 'node:fs/promises';
import type { LogRange, LogRecord } from '../../core/runtime.ts';
import { parseLogRecord, readRecordTime } from '../wire/log-record.ts';
import { logNumbers } from './task-directory.ts';

const CHUNK_BYTES = 65_536;
/** Longest line of a log file; longer ones are corrupt. */
const LINE_BYTES_MAX = 16_384 + 64;
/** Distance and size of the samples with which `sinceOf` finds a time. */
const SAMPLE = { strideBytes: 262_144, bytes: 4_096 };
const NEWLINE = 10;
/** Interval of checks for new records if inotify is not available. */
const POLL_MS = 500;

export interface LogSource {
  readonly folder: { readonly logPath: string };
  /** Defined when no more output will be written. */
  readonly exit: object | undefined;
  readonly isClosed: boolean;
  onChange(listener: () => void): () => void;
}

/** File number and byte offset in a task's log. */
interface Position {
  readonly file: number;
  readonly offset: number;
}

/**
 * The records of a task, oldest first. A file that is deleted by rotation while it is read is read to its end; files
 * deleted before are skipped.
 */
export async function* readLogs(
  task: LogSource,
  query: LogRange,
  signal: AbortSignal,
): AsyncGenerator<readonly LogRecord[]> {
  if (!query.stdout && !query.stderr) return;
  using changes = query.follow ? watchChanges(task, signal) : undefined;
  const start = await startOf(task.folder.logPath, query);
  const untilNs = query.untilMs === undefined ? undefined : nanoseconds(query.untilMs);
  const isLate = ({ atNs }: LogRecord) => untilNs !== undefined && atNs > untilNs;
  for await (const block of recordsFrom(task, start, changes, signal)) {
    const records = block.filter((record) => isWanted(record, query));
    yield records.filter((record) => !isLate(record));
    // Later records may have earlier times if the clock was set back, so only following ends here.
    if (query.follow && records.some(isLate)) return;
  }
}

function isWanted(record: LogRecord, query: LogRange): boolean {
  if (!query[record.stream]) return false;
  return query.sinceMs === undefined || record.atNs >= nanoseconds(query.sinceMs);
}

/** Converts fractional milliseconds without the rounding error of a multiplication. */
function nanoseconds(ms: number): bigint {
  const whole = Math.floor(ms);
  return BigInt(whole) * 1_000_000n + BigInt(Math.round((ms - whole) * 1e6));
}

async function fileNumbers(folder: string): Promise<number[]> {
  return logNumbers(await readdir(folder).catch(() => []));
}

async function openLog(folder: string, file: number): Promise<FileHandle | undefined> {
  return await open(`${folder}/log.${file}`).catch(() => undefined);
}

async function startOf(folder: string, query: LogRange): Promise<Position> {
  const files = await fileNumbers(folder);
  if (query.tail !== undefined && query.tail <= 0) return await endOf(folder, files);
  const first = await sinceOf(folder, files, query.sinceMs);
  if (query.tail === undefined) return first;
  let missing = query.tail;
  for (const file of files.filter((one) => one >= first.file).reverse()) {
    await using handle = await openLog(folder, file);
    if (handle === undefined) break;
    const found = await tailOf(handle, missing, query, file === first.file ? first.offset : 0);
    if (found.offset !== undefined) return { file, offset: found.offset };
    missing -= found.count;
  }
  return first;
}

/**
 * Returns the start of a line shortly before the first record of a time. It takes samples from the oldest file on,
 * because a clock that was set back would mislead a binary search.
 */
async function sinceOf(
  folder: string,
  files: readonly number[],
  sinceMs: number | undefined,
): Promise<Position> {
  let before: Position = { file: files[0] ?? 1, offset: 0 };
  if (sinceMs === undefined) return before;
  const sample = Buffer.alloc(SAMPLE.bytes);
  for (const file of files) {
    await using handle = await openLog(folder, file);
    const { size = 0 } = (await handle?.stat()) ?? {};
    for (let offset = 0; handle && offset < size; offset += SAMPLE.strideBytes) {
      const { bytesRead } = await handle.read(sample, 0, SAMPLE.bytes, offset);
      const text = sample.subarray(0, bytesRead);
      const at = offset === 0 ? 0 : text.indexOf(NEWLINE) + 1;
      const atNs = offset > 0 && at === 0 ? undefined : readRecordTime(text, at);
      if (atNs === undefined) continue;
      if (atNs >= nanoseconds(sinceMs)) return before;
      // A small log is read whole.
      if (offset > 0) before = { file, offset: offset + at };
    }
  }
  return before;
}

async function endOf(folder: string, files: readonly number[]): Promise<Position> {
  const file = files.at(-1) ?? 1;
  const stats = await stat(`${folder}/log.${file}`).catch(() => undefined);
  return { file, offset: stats?.size ?? 0 };
}

/** Searches backwards to about `floor` for the start of the last `missing` records; uses memory for one chunk and one line. */
async function tailOf(
  handle: FileHandle,
  missing: number,
  query: LogRange,
  floor: number,
): Promise<{ readonly offset?: number; readonly count: number }> {
  let end = (await handle.stat()).size;
  let rest: Buffer = Buffer.alloc(0);
  let count = 0;
  while (end > floor) {
    const start = Math.max(0, end - CHUNK_BYTES);
    const chunk = Buffer.alloc(end - start);
    const { bytesRead } = await handle.read(chunk, 0, chunk.length, start);
    const text = Buffer.concat([chunk.subarray(0, bytesRead), rest]);
    let lineEnd = text.length;
    // The byte before a line is the newline of the previous one.
    for (let at = lineEnd - 2; lineEnd > 0;) {
      at = text.lastIndexOf(NEWLINE, Math.max(at, 0));
      if (lineEnd === 1 || (at < 0 && start > 0)) break;
      const record = parseLogRecord(text, at + 1, lineEnd);
      if (record !== undefined && isWanted(record, query) && ++count === missing) {
        return { offset: start + at + 1, count };
      }
      lineEnd = at + 1;
      at -= 1;
      if (at < 0 && lineEnd > 0 && start > 0) break;
    }
    // The end of a line that starts in the previous chunk; dropped if it is longer than any record.
    rest = lineEnd > LINE_BYTES_MAX ? Buffer.alloc(0) : Buffer.from(text.subarray(0, lineEnd));
    end = start;
  }
  return { count };
}

/** Records from `start` on. */
async function* recordsFrom(
  task: LogSource,
  start: Position,
  changes: ReturnType<typeof watchChanges> | undefined,
  signal: AbortSignal,
): AsyncGenerator<readonly LogRecord[]> {
  let folder = task.folder.logPath;
  let { file, offset } = start;
  let handle = await openLog(folder, file);
  const chunk = Buffer.alloc(CHUNK_BYTES);
  let rest: Buffer = Buffer.alloc(0);
  try {
    while (!signal.aborted) {
      // Checked before reading: a task that has exited has written all its output.
      const isOver = task.exit !== undefined || task.isClosed;
      const change = changes?.next();
      const next = (await fileNumbers(folder)).find((number) => number > file);
      const { bytesRead } = (await handle?.read(chunk, 0, CHUNK_BYTES, offset)) ?? { bytesRead: 0 };
      if (bytesRead > 0) {
        offset += bytesRead;
        const text = Buffer.concat([rest, chunk.subarray(0, bytesRead)]);
        const records: LogRecord[] = [];
        let at = 0;
        for (let end = text.indexOf(NEWLINE); end >= 0; end = text.indexOf(NEWLINE, at)) {
          const record = parseLogRecord(text, at, end + 1);
          at = end + 1;
          if (record !== undefined) records.push(record);
        }
        yield records;
        rest = text.length - at > LINE_BYTES_MAX ? Buffer.alloc(0) : Buffer.from(text.subarray(at));
      } else if (folder !== task.folder.logPath) {
        await handle?.close();
        folder = task.folder.logPath;
        handle = await openLog(folder, file);
      } else if (next !== undefined) {
        await handle?.close();
        [file, offset, rest] = [next, 0, Buffer.alloc(0)];
        handle = await openLog(folder, file);
      } else if (change === undefined || isOver) {
        return;
      } else {
        handle ??= await openLog(folder, file);
        await change;
      }
    }
  } finally {
    await handle?.close();
  }
}

/** Signals that a task's log may have grown or that reading was aborted. */
function watchChanges(task: LogSource, signal: AbortSignal) {
  let resolveNext: (() => void) | undefined;
  const wake = () => resolveNext?.();
  signal.addEventListener('abort', wake);
  let folder = task.folder.logPath;
  let stopWatching = watchFolder(folder, wake);
  const stopListening = task.onChange(() => {
    if (folder !== task.folder.logPath) {
      stopWatching();
      folder = task.folder.logPath;
      stopWatching = watchFolder(folder, wake);
    }
    wake();
  });
  return {
    /** Resolves at the next change after this call. Only the latest call counts. */
    next: () =>
      new Promise<void>((resolve) => {
        resolveNext = resolve;
      }),
    [Symbol.dispose]() {
      signal.removeEventListener('abort', wake);
      stopListening();
      stopWatching();
      wake();
    },
  };
}

function watchFolder(folder: string, wake: () => void): () => void {
  try {
    const watcher = watch(folder, wake);
    watcher.on('error', wake);
    return () => watcher.close();
  } catch {
    const timer = setInterval(wake, POLL_MS);
    return () => clearInterval(timer);
  }
}
