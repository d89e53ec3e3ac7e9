import type { LogRecord } from '../../core/runtime.ts';
import { parseNanos } from '../../wire/timestamp.ts';

/**
 * A line of a log file, in the format of the Kubernetes CRI:
 *
 *   2026-11-27T01:59:00.123456789Z stdout F the line
 *
 * `F` is a full line of the task; `P` is part of one that was too long, or output without a final newline.
 */
const HEADER = /^.{29}Z std(?:out|err) [FP] $/;
const TIMESTAMP_BYTES = 30;
/** Both stream names have the same length. */
const HEADER_BYTES = '2026-11-27T01:59:00.123456789Z stdout F '.length;
const NEWLINE = 10;

const parseHeader = (header: string) =>
  HEADER.test(header) ? parseNanos(header.slice(0, TIMESTAMP_BYTES)) : undefined;

/** Returns the time of the line that begins at `start`, whose end may be missing. */
export const readRecordTime = (bytes: Buffer, start: number): bigint | undefined =>
  parseHeader(bytes.toString('latin1', start, start + HEADER_BYTES));

/**
 * Parses the line from `start` to `end`, which includes its newline. The record's data is a view of `bytes`.
 *
 * @returns `undefined` for a malformed line, such as a torn one.
 */
export function parseLogRecord(
  bytes: Buffer,
  start = 0,
  end = bytes.length,
): LogRecord | undefined {
  if (end - start <= HEADER_BYTES || bytes[end - 1] !== NEWLINE) return undefined;
  const header = bytes.toString('latin1', start, start + HEADER_BYTES);
  const atNs = parseHeader(header);
  if (atNs === undefined) return undefined;
  return {
    stream: header.startsWith(' stderr', TIMESTAMP_BYTES) ? 'stderr' : 'stdout',
    atNs,
    data: bytes.subarray(start + HEADER_BYTES, header.endsWith('F ') ? end : end - 1),
  };
}
