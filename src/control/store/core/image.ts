/** The whole contents of a store, and their conversion to and from a snapshot. */
import type { HistoryItem } from '../../../model/history.ts';
import type { Outcome, Part } from '../wire/entry.ts';
import { decodeSnapshot, encodeSnapshot, type SnapshotLine } from '../wire/snapshot.ts';
import type { Command } from './command.ts';
import { apply } from './decide.ts';
import { change } from './decision.ts';
import { describeApplied, History } from './history.ts';
import { type StoreRows, TABLE_NAMES, type TableName } from './rows.ts';
import { type ReadonlyState, State, type StateSnapshot } from './state.ts';
import { corrupt, tooNew } from './store-error.ts';

export interface StoreImage {
  readonly state: StateSnapshot;
  readonly outcomes: readonly (readonly [dedupe: string, Outcome])[];
  readonly history: readonly HistoryItem[];
  readonly parts: readonly Part[];
}

const LINE_NAMES: ReadonlySet<string> = new Set([...TABLE_NAMES, '=outcome', '=history', '=part']);

/** The chunks are encoded as they are consumed. */
export const encodeImage = (image: StoreImage): Iterable<Uint8Array> =>
  encodeSnapshot(image.state.version, linesOf(image));

function* linesOf({ state, outcomes, history, parts }: StoreImage): Generator<SnapshotLine> {
  for (const table of TABLE_NAMES)
    for (const [key, row] of state.rows[table] ?? []) yield [table, key, row];
  for (const [dedupe, outcome] of outcomes) yield ['=outcome', dedupe, outcome];
  for (const entry of history) yield ['=history', '', entry];
  for (const part of parts) yield ['=part', '', part];
}

/** @throws ControlError `CONTROL_STORE_CORRUPT`, `CONTROL_STORE_SCHEMA`. */
export function decodeImage(data: Uint8Array): StoreImage {
  const decoded = decodeSnapshot(data);
  const file = 'snapshot';
  if ('fault' in decoded) {
    if (decoded.fault === 'schema') {
      const message = `the snapshot was written by a newer version (schema ${decoded.schema}): use that version`;
      throw tooNew(file, decoded.schema, message);
    }
    const message = `the snapshot is corrupt at byte ${decoded.offsetBytes}: use another one`;
    throw corrupt(file, decoded.offsetBytes, message);
  }
  const tables = new Map<string, [string, unknown][]>();
  for (const [name, key, value] of decoded.lines)
    tables.getOrInsertComputed(name, () => []).push([key, value]);
  const unknown = tables.keys().find((name) => !LINE_NAMES.has(name));
  if (unknown !== undefined) {
    const message = `the snapshot has the table '${unknown}' of a newer version: use that version`;
    throw tooNew(file, decoded.schema, message);
  }
  const rows = Object.fromEntries(TABLE_NAMES.map((name) => [name, tables.get(name) ?? []]));
  const valuesOf = (name: string) => (tables.get(name) ?? []).map(([, value]) => value);
  return {
    state: { version: decoded.version, rows: rows as StateSnapshot['rows'] },
    outcomes: (tables.get('=outcome') ?? []) as [string, Outcome][],
    history: valuesOf('=history') as HistoryItem[],
    parts: valuesOf('=part') as Part[],
  };
}

/** Sums up a snapshot for diagnostics. @throws As `decodeImage`. */
export function inspectSnapshot(data: Uint8Array) {
  const { state, outcomes, history } = decodeImage(data);
  const counts = TABLE_NAMES.map((name) => [name, state.rows[name]?.length ?? 0] as const);
  return {
    version: state.version,
    rows: Object.fromEntries(counts) as Record<TableName, number>,
    outcomes: outcomes.length,
    history: history.length,
    state: State.restore(state),
  };
}

/** A snapshot that is being edited. */
export interface SnapshotDraft {
  readonly state: ReadonlyState;
  put<Name extends TableName>(table: Name, key: string, row: StoreRows[Name]): void;
  /** Also adds the command to the history. */
  run(command: Command): void;
}

/** Returns an edited copy of a snapshot, and the result of `edit`. @throws As `decodeImage`. */
export function editSnapshot<Result>(data: Uint8Array, edit: (draft: SnapshotDraft) => Result) {
  const image = decodeImage(data);
  const state = State.restore(image.state);
  const history = new History();
  history.replace(image.history);
  const result = edit({
    state,
    put: (table, key, row) => state.commit([change(state, table, key, row)]),
    run: (command) => history.add(apply(state, command).flatMap(describeApplied)),
  });
  const edited = { ...image, state: state.snapshot(), history: history.all() };
  return { state, capture: () => encodeImage(edited), result };
}
