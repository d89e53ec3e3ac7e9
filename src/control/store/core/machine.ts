/**
 * The replicated state machine: applies committed Raft entries to the cluster store, and takes and restores snapshots.
 *
 * The log holds commands, not their results, so every manager evaluates every command. A proposer that loses its leader
 * cannot know whether its command was committed, and retries. Each command therefore carries a deduplication id, and a
 * repeat returns the cached outcome. See §8 of the Raft paper: https://raft.github.io/raft.pdf
 *
 * Invariants:
 * - The same entries produce the same snapshot on every manager and in every release. Snapshots include the cached
 *   outcomes, so even the wording of a rejection must not change.
 * - A command that throws is rejected. Crashing would stop all managers, again at each replay.
 * - An entry that cannot be decoded stops this machine. Skipping it would silently diverge from the other managers.
 */
import { dropOldest } from '../../../base/collections.ts';
import type { HistoryItem } from '../../../model/history.ts';
import type { SwarmError } from '../../../model/swarm-error.ts';
import { ControlError } from '../../core/control-error.ts';
import { errorOf, type Refusal, refusalOf } from '../../wire/refusal.ts';
import { type BatchItem, decodeItems, encodeItems } from '../wire/batch.ts';
import { decodeSnapshot, encodeSnapshot, type SnapshotLine } from '../wire/snapshot.ts';
import type { Command } from './command.ts';
import { apply, isCommand } from './decide.ts';
import { change } from './decision.ts';
import { History } from './history.ts';
import { clusterLevel } from './level.ts';
import { type StoreRows, TABLE_NAMES, type TableName } from './rows.ts';
import { type ReadonlyState, State, type StateSnapshot, type StoreChange } from './state.ts';

/**
 * Result of a command: the id of its main object, and for a transaction the ids of all its
 * commands.
 */
export interface CommandResult {
  readonly id: string;
  readonly ids: readonly string[];
}

type Outcome = { readonly ids: readonly string[] } | { readonly refusal: Refusal };

/**
 * Number of recent command results that are cached, so that a retried command is not applied twice. If more commands
 * than this are applied before the retry arrives, it is no longer recognized as a duplicate.
 */
const OUTCOMES_MAX = 4_096;

export interface MachineEntry {
  readonly index: number;
  readonly data: Uint8Array;
}

export interface StoreMachineConfig {
  /**
   * Called once if a log entry is corrupt or was written by a newer version. The machine stops
   * applying entries, and its process should exit.
   */
  onFatal(error: ControlError): void;
  /** Called when a command failed because of a bug. Every manager refuses it in the same way. */
  onFault?(error: unknown, command: Command): void;
  /** Called with each audit entry: a user's change, or a setting that Shoal changed. Also fires during log replay. */
  onRecord?(entry: HistoryItem, command: Command): void;
  /** Receives the state whenever a `state_check` command is applied, so that managers can compare their replicas. */
  onCheck?(index: number, state: StateSnapshot): void;
}

/** Called after each batch of log entries with all changes in order. */
export type ChangeListener = (changes: readonly StoreChange[]) => void;

/** Encodes a log entry. Its commands are applied in order, each with its own outcome. */
export const encodeBatch: (commands: readonly BatchItem<Command>[]) => Uint8Array = encodeItems;

/** Holds the cluster state, which is a deterministic function of the Raft log entries applied so far. */
export class StoreMachine {
  readonly #config: StoreMachineConfig;
  readonly #state = new State();
  /** The latest outcomes by deduplication id, oldest first. */
  #outcomes = new Map<string, Outcome>();
  readonly #history = new History();
  readonly #listeners = new Set<ChangeListener>();
  /** Counts commands that were deduplicated (`repeated`), and commands that threw because of a bug (`faults`). */
  readonly #stats = { repeated: 0, faults: 0 };
  #pendingChanges: StoreChange[] = [];
  #failure: ControlError | undefined;

  constructor(config: StoreMachineConfig) {
    this.#config = config;
  }

  /** A live, read-only view of the state. The reference stays valid when a snapshot is restored. */
  get state(): ReadonlyState {
    return this.#state;
  }

  /** The history of recent changes to the store, oldest first. */
  history(): readonly HistoryItem[] {
    return this.#history.entries();
  }

  wholeHistory(): readonly HistoryItem[] {
    return this.#history.all();
  }

  stats() {
    return { ...this.#stats };
  }

  watch(listener: ChangeListener): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  /**
   * Applies one log entry, and returns one result per command. A rejection is returned as a `SwarmError`, not thrown.
   */
  apply(entry: MachineEntry): readonly (CommandResult | SwarmError)[] {
    if (this.#failure !== undefined) return [];
    const items = decodeItems(entry.data);
    if (items === 'malformed' || items === 'format') return this.#fail(items, entry.index);
    if (!items.every(({ command }) => isCommand(command))) return this.#fail('format', entry.index);
    return (items as readonly BatchItem<Command>[]).map((item) => {
      if (item.command.kind === 'state_check')
        this.#config.onCheck?.(entry.index, this.#state.snapshot());
      return resultOf(this.#applyOnce(item));
    });
  }

  /** Notifies the listeners of all changes since the last call. */
  applied(): void {
    const changes = this.#pendingChanges;
    if (changes.length === 0) return;
    this.#pendingChanges = [];
    for (const listener of this.#listeners) listener(changes);
  }

  /**
   * Snapshot of the current state, encoded chunk by chunk as it is consumed.
   * @throws ControlError after a fatal error: the state no longer corresponds to a log index.
   */
  capture(): Iterable<Uint8Array> {
    if (this.#failure !== undefined) throw this.#failure;
    const { version, rows } = this.#state.snapshot();
    return encodeSnapshot(
      version,
      linesOf(rows, [...this.#outcomes], this.wholeHistory()),
      clusterLevel(this.#state),
    );
  }

  /**
   * Replaces the state with a snapshot, and notifies listeners of the differences.
   * @throws ControlError `CONTROL_STORE_CORRUPT`, `CONTROL_STORE_SCHEMA`; the state is then unchanged.
   */
  restore(data: Uint8Array): void {
    const parts = partsOf(data);
    this.applied();
    const before = this.#listeners.size > 0 ? this.#state.snapshot() : undefined;
    this.#state.replace(parts.state);
    this.#outcomes = new Map(parts.outcomes.slice(-OUTCOMES_MAX));
    this.#history.replace(parts.history);
    this.#failure = undefined;
    if (before === undefined) return;
    this.#pendingChanges = differences(before, this.#state.snapshot());
    this.applied();
  }

  #applyOnce({ dedupe, command }: BatchItem<Command>): Outcome {
    const known = this.#outcomes.get(dedupe);
    if (known !== undefined) {
      this.#stats.repeated++;
      return known;
    }
    const outcome = this.#execute(command);
    if (dedupe !== '') this.#outcomes.set(dedupe, outcome);
    dropOldest(this.#outcomes, OUTCOMES_MAX);
    return outcome;
  }

  #execute(command: Command): Outcome {
    try {
      const parts = apply(this.#state, command);
      const level = clusterLevel(this.#state);
      for (const part of parts) {
        for (const entry of this.#history.add(part, level)) this.#config.onRecord?.(entry, command);
        if (this.#listeners.size > 0) this.#pendingChanges.push(...part.changes);
      }
      return { ids: parts.map(({ id }) => id) };
    } catch (error) {
      const refusal = refusalOf(error);
      if (refusal !== undefined) return { refusal };
      // Refused instead of thrown: the entry stays in the log, and would crash every manager at
      // each start.
      this.#stats.faults++;
      this.#config.onFault?.(error, command);
      // Never reword this message: it is replicated state, and must be identical on managers of different versions.
      const message = 'the command could not be judged: this is a bug of shoal, see its log';
      return { refusal: { detail: { code: 'SWARM_INTERNAL' }, message } };
    }
  }

  #fail(fault: 'malformed' | 'format', index: number): readonly [] {
    const file = `log entry ${index}`;
    this.#failure =
      fault === 'format'
        ? tooNew(file, 0, `${file} was written by a newer version: upgrade this manager`)
        : corrupt(file, 0, `${file} is corrupt: this manager cannot continue`);
    this.#config.onFatal(this.#failure);
    return [];
  }
}

const tooNew = (file: string, schema: number, message: string) =>
  new ControlError({ code: 'CONTROL_STORE_SCHEMA', file, schema }, message);
const corrupt = (file: string, offsetBytes: number, message: string) =>
  new ControlError({ code: 'CONTROL_STORE_CORRUPT', file, offsetBytes }, message);

function resultOf(outcome: Outcome): CommandResult | SwarmError {
  if ('refusal' in outcome) return errorOf(outcome.refusal);
  return { id: outcome.ids.at(-1) ?? '', ids: outcome.ids };
}

function* linesOf(
  rows: StateSnapshot['rows'],
  outcomes: readonly (readonly [string, Outcome])[],
  history: readonly HistoryItem[],
): Generator<SnapshotLine, void, undefined> {
  for (const table of TABLE_NAMES)
    for (const [key, row] of rows[table] ?? []) yield [table, key, row];
  for (const [dedupe, outcome] of outcomes) yield ['=outcome', dedupe, outcome];
  for (const entry of history) yield ['=history', '', entry];
}

const LINE_NAMES: ReadonlySet<string> = new Set([...TABLE_NAMES, '=outcome', '=history']);

/** Decodes a snapshot. @throws ControlError `CONTROL_STORE_CORRUPT`, `CONTROL_STORE_SCHEMA`. */
function partsOf(data: Uint8Array) {
  const decoded = decodeSnapshot(data);
  const file = 'snapshot';
  if ('fault' in decoded) {
    if (decoded.fault === 'schema') {
      const message = `the snapshot was written by another version (schema ${decoded.schema}): use that version`;
      throw tooNew(file, decoded.schema, message);
    }
    const message = `the snapshot is corrupt at byte ${decoded.offsetBytes}: use another one`;
    throw corrupt(file, decoded.offsetBytes, message);
  }
  const tables = new Map<string, [string, unknown][]>();
  for (const [name, key, value] of decoded.lines)
    tables.getOrInsertComputed(name, (): [string, unknown][] => []).push([key, value]);
  const unknown = tables.keys().find((name) => !LINE_NAMES.has(name));
  if (unknown !== undefined)
    throw tooNew(
      file,
      decoded.schema,
      `the snapshot has the table '${unknown}' of a newer version: use that version`,
    );
  return {
    schema: decoded.schema,
    state: {
      version: decoded.version,
      rows: Object.fromEntries(
        TABLE_NAMES.map((name) => [name, tables.get(name) ?? []]),
      ) as unknown as StateSnapshot['rows'],
    },
    outcomes: (tables.get('=outcome') ?? []) as [string, Outcome][],
    history: (tables.get('=history') ?? []).map(([, entry]) => entry as HistoryItem),
  };
}

/** Changes that lead from one state to another; rows are compared as JSON. */
function differences(before: StateSnapshot, after: StateSnapshot): StoreChange[] {
  const changes: StoreChange[] = [];
  for (const table of TABLE_NAMES) {
    const old = new Map<string, unknown>(before.rows[table]);
    for (const [key, row] of after.rows[table] ?? []) {
      const from = old.get(key);
      old.delete(key);
      if (JSON.stringify(from) !== JSON.stringify(row))
        changes.push({ table, key, before: from, after: row } as StoreChange);
    }
    for (const [key, from] of old)
      changes.push({ table, key, before: from, after: undefined } as StoreChange);
  }
  return changes;
}

/** Sums up a snapshot for diagnostics. @throws ControlError `CONTROL_STORE_CORRUPT`, `CONTROL_STORE_SCHEMA`. */
export function inspectSnapshot(data: Uint8Array) {
  const { schema, state, outcomes, history } = partsOf(data);
  const counts = TABLE_NAMES.map((name) => [name, state.rows[name]?.length ?? 0] as const);
  return {
    schema,
    version: state.version,
    rows: Object.fromEntries(counts) as Record<TableName, number>,
    outcomes: outcomes.length,
    history: history.length,
    state: State.restore(state),
  };
}

/** A snapshot that is being edited. No manager replays these edits, so they are not bound by feature levels. */
export interface SnapshotDraft {
  readonly state: ReadonlyState;
  put<Name extends TableName>(table: Name, key: string, row: StoreRows[Name]): void;
  /** Also adds the command to the history. */
  run(command: Command): void;
}

/** Returns an edited copy of a snapshot, and the result of `edit`. @throws As `inspectSnapshot`. */
export function editSnapshot<Result>(data: Uint8Array, edit: (draft: SnapshotDraft) => Result) {
  const parts = partsOf(data);
  const state = State.restore(parts.state);
  const level = clusterLevel(state);
  const history = new History();
  history.replace(parts.history);
  const result = edit({
    state,
    put: (table, key, row) => state.commit([change(state, table, key, row)]),
    run(command) {
      for (const part of apply(state, command)) history.add(part, level);
    },
  });
  const { version, rows } = state.snapshot();
  const capture = () =>
    encodeSnapshot(version, linesOf(rows, parts.outcomes, history.all()), level);
  return { state, capture, result };
}
