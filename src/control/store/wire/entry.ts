/** A log entry of the store: a format byte, then JSON. It holds the leader's decisions, and never a command. */
import type { HistoryItem } from '../../../model/history.ts';
import { decodeJson } from '../../wire/frame.ts';
import type { Refusal } from '../../wire/refusal.ts';
import type { Patch } from './patch.ts';

const ENTRY_FORMAT = 2;

/** Longer decisions are split over several entries. Even at four bytes a character, an entry then fits Raft's limit. */
const PART_CHARS = 320 * 1_024;

/** The IDs of the main objects of a request's commands, or why the request was refused. */
export type Outcome = { readonly ids: readonly string[] } | { readonly refusal: Refusal };

/** A row without a patch is deleted. */
export type RowPatch = readonly [table: string, key: string, patch?: Patch];

/** What the leader has decided on one request. Its rows change atomically, in this order. */
export interface Effect {
  /** The request's deduplication ID, and the response to its retries. */
  readonly answer?: readonly [dedupe: string, outcome: Outcome];
  /** The store's version afterwards. */
  readonly version: number;
  readonly rows?: readonly RowPatch[];
  readonly history?: readonly HistoryItem[];
  /** The replica that logs the new history entries. */
  readonly proposer?: string;
  /** The managers compare their states here. */
  readonly isCheck?: true;
}

/** Valid only in the Raft term in which it was decided, and only on the store version `base`. */
export interface Decisions {
  readonly term: number;
  readonly base: number;
  readonly effects: readonly Effect[];
}

/** A slice of the JSON text of `Decisions`, which take effect with the last one. */
export interface Part {
  readonly id: string;
  readonly index: number;
  readonly count: number;
  readonly text: string;
}

const encoder = new TextEncoder();
const toEntry = (json: string) => encoder.encode(String.fromCharCode(ENTRY_FORMAT) + json);

/**
 * @param effects The JSON text of each.
 * @param id Unique in the log.
 */
export function encodeEntries(
  term: number,
  base: number,
  effects: readonly string[],
  id: string,
): Uint8Array[] {
  const json = `{"term":${term},"base":${base},"effects":[${effects.join(',')}]}`;
  const count = Math.ceil(json.length / PART_CHARS);
  if (count === 1) return [toEntry(json)];
  return Array.from({ length: count }, (_, index) => {
    const text = json.slice(index * PART_CHARS, (index + 1) * PART_CHARS);
    return toEntry(JSON.stringify({ id, index, count, text } satisfies Part));
  });
}

/** `unknown-format`: a newer release has written it. Only the outermost fields are checked. */
export function decodeEntry(data: Uint8Array): Decisions | Part | 'unknown-format' | 'malformed' {
  if (data.length > 0 && data[0] !== ENTRY_FORMAT) return 'unknown-format';
  const value = decodeJson(data.subarray(1)) as Partial<Decisions & Part> | null | undefined;
  if (typeof value?.text === 'string') return value as Part;
  return Array.isArray(value?.effects) ? (value as Decisions) : 'malformed';
}
