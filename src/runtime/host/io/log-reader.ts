import { watch } from 'node:fs';
import { type FileHandle, open, readdir, stat } from 'node:fs/promises';
import type { LogRange, LogRecord } from '../../core/runtime.ts';
import { parseLogRecord } from '../wire/log-record.ts';
import { logNumbers } from './task-directory.ts';

const CHUNK_BYTES = 65_536;
/** Longest line of a log file; longer ones are corrupt. */
const LINE_BYTES_MAX = 16_384 + 64;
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
  const first = { file: files[0] ?? 1, offset: 0 };
  if (query.tail === undefined) return first;
  let missing = query.tail;
  if (missing <= 0) return await endOf(folder, files);
  for (const file of files.reverse()) {
    await using handle = await openLog(folder, file);
    if (handle === undefined) break;
    const found = await tailOf(handle, missing, query);
    if (found.offset !== undefined) return { file, offset: found.offset };
    missing -= found.count;
  }
  return first;
}

async function endOf(folder: string, files: readonly number[]): Promise<Position> {
  const file = files.at(-1) ?? 1;
  const stats = await stat(`${folder}/log.${file}`).catch(() => undefined);
  return { file, offset: stats?.size ?? 0 };
}

/** Searches backwards for the start of the last `missing` records; uses memory for one chunk and one line. */
async function tailOf(
  handle: FileHandle,
  missing: number,
  query: LogRange,
): Promise<{ readonly offset?: number; readonly count: number }> {
  let end = (await handle.stat()).size;
  let rest: Buffer = Buffer.alloc(0);
  let count = 0;
  while (end > 0) {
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
