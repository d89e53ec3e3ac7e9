import { decodeJson } from '../../wire/frame.ts';

/**
 * A log entry: a format byte, then JSON, `[[dedupe, command], …]`.
 *
 * The format byte is incremented when older versions can no longer read what follows.
 */
export const BATCH_FORMAT = 1;

const encoder = new TextEncoder();

export interface BatchItem<Command> {
  /**
   * Random id chosen by the proposer and repeated in retries, so that the command is applied once.
   * If empty, each copy is applied.
   */
  readonly dedupe: string;
  readonly command: Command;
}

export function encodeItems(items: readonly BatchItem<object>[]): Uint8Array {
  const json = JSON.stringify(items.map(({ dedupe, command }) => [dedupe, command]));
  const body = encoder.encode(json);
  const entry = new Uint8Array(1 + body.length);
  entry[0] = BATCH_FORMAT;
  entry.set(body, 1);
  return entry;
}

/** `format`: written by a newer version. `malformed`: corrupt. */
export type BatchFault = 'format' | 'malformed';

/** Checks only that commands are objects, not their fields. */
export function decodeItems(entry: Uint8Array): readonly BatchItem<object>[] | BatchFault {
  const format = entry[0];
  if (format === undefined) return 'malformed';
  if (format !== BATCH_FORMAT) return 'format';
  const value = decodeJson(entry.subarray(1));
  if (!Array.isArray(value)) return 'malformed';
  const items: BatchItem<object>[] = [];
  for (const item of value as unknown[]) {
    if (!Array.isArray(item) || item.length !== 2) return 'malformed';
    const [dedupe, command] = item as [unknown, unknown];
    if (typeof dedupe !== 'string' || typeof command !== 'object' || command === null)
      return 'malformed';
    items.push({ dedupe, command });
  }
  return items;
}
