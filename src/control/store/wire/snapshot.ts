import { decodeJson } from '../../wire/frame.ts';

/**
 * A snapshot of the store: JSON lines, each ended by a line feed.
 *
 *   {"format":"shoal-store","schema":15,"version":N}     header with the state's version
 *   ["node","<key>",{…}]                                 a row of a table
 *   ["=outcome","<dedupe>",{…}]                          a command's outcome, returned to retries
 *   ["=history","",{…}]                                  a history entry, oldest first
 *   ["=part","",{…}]                                     a part of decisions whose last part is still to come
 *   ["=end","",<number of lines between>]                last line: proves that nothing was cut off
 *
 * Names that start with `=` are not tables. `src/migrate` converts snapshots of earlier schemas.
 */
const FORMAT = 'shoal-store';
export const SNAPSHOT_SCHEMA = 15;
const END = '=end';
const LF = 0x0a;
/** Minimum chunk length; exceeded by at most one line. */
const CHUNK_CHARS = 65_536;

const encoder = new TextEncoder();

export type SnapshotLine = readonly [name: string, key: string, value: unknown];

/** Chunks are encoded lazily. */
export function* encodeSnapshot(
  version: number,
  lines: Iterable<SnapshotLine>,
): Generator<Uint8Array, void, undefined> {
  let text = `${JSON.stringify({ format: FORMAT, schema: SNAPSHOT_SCHEMA, version })}\n`;
  let count = 0;
  for (const line of lines) {
    text += `${JSON.stringify(line)}\n`;
    count++;
    if (text.length < CHUNK_CHARS) continue;
    yield encoder.encode(text);
    text = '';
  }
  yield encoder.encode(`${text}${JSON.stringify([END, '', count])}\n`);
}

export interface DecodedSnapshot {
  readonly schema: number;
  readonly version: number;
  readonly lines: readonly SnapshotLine[];
}

export type SnapshotFault =
  | { readonly fault: 'damaged'; readonly offsetBytes: number }
  | { readonly fault: 'schema'; readonly schema: number };

export function decodeSnapshot(bytes: Uint8Array): DecodedSnapshot | SnapshotFault {
  const lines: SnapshotLine[] = [];
  let head: { readonly schema: number; readonly version: number } | undefined;
  let offset = 0;
  while (offset < bytes.length) {
    const end = bytes.indexOf(LF, offset);
    const value = end === -1 ? undefined : decodeJson(bytes.subarray(offset, end));
    if (head === undefined) {
      head = headOf(value);
      if (head === undefined) return { fault: 'damaged', offsetBytes: offset };
      if (head.schema > SNAPSHOT_SCHEMA) return { fault: 'schema', schema: head.schema };
    } else {
      if (!isLine(value)) return { fault: 'damaged', offsetBytes: offset };
      if (value[0] === END && value[2] === lines.length && end === bytes.length - 1)
        return { ...head, lines };
      lines.push(value);
    }
    offset = end + 1;
  }
  return { fault: 'damaged', offsetBytes: offset };
}

/** Reads only the first line. Returns `undefined` if that is damaged. */
export const readSchema = (bytes: Uint8Array): number | undefined =>
  headOf(decodeJson(bytes.subarray(0, Math.max(0, bytes.indexOf(LF)))))?.schema;

function headOf(value: unknown): { schema: number; version: number } | undefined {
  if (typeof value !== 'object' || value === null) return undefined;
  const { format, schema, version } = value as Record<string, unknown>;
  if (format !== FORMAT || typeof schema !== 'number' || typeof version !== 'number')
    return undefined;
  return { schema, version };
}

function isLine(value: unknown): value is SnapshotLine {
  return (
    Array.isArray(value) &&
    value.length === 3 &&
    typeof value[0] === 'string' &&
    typeof value[1] === 'string'
  );
}
