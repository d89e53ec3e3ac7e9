/** Interprets the errors of `restic backup --json` about files that it has left out. */
import * as z from 'zod';
import { parseJson } from '../../../base/json.ts';

const ENOENT = 2;

const errorLine = z.object({
  message_type: z.literal('error'),
  /** restic 0.14 prints the fields of Go's error, which are often none. Later versions print a message. */
  error: z.object({ message: z.string().optional(), Err: z.unknown().optional() }).catch({}),
  during: z.string(),
  item: z.string(),
});

export interface ReadError {
  /** Relative to the root of the snapshot. */
  readonly path: string;
  /** Otherwise the cause is another one, or unknown. */
  readonly hasVanished: boolean;
  readonly cause: string | undefined;
}

/** @param root restic's working directory. */
export function parseReadError(line: string, root: string): ReadError | undefined {
  const { data } = errorLine.safeParse(parseJson(line));
  // The scan only estimates the size.
  if (data === undefined || data.during === 'scan') return undefined;
  const { item, error } = data;
  return {
    path: item.startsWith(`${root}/`) ? item.slice(root.length + 1) : item,
    hasVanished:
      error.Err === ENOENT || error.message?.endsWith(': no such file or directory') === true,
    cause: error.message,
  };
}
