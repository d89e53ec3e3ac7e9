/**
 * The replicated state machine: applies committed Raft entries to the cluster store, and takes and restores snapshots.
 *
 * The log holds the rows that the leader has changed (`proposer.ts`), so this machine applies no rule. A rule, a default
 * or a message can therefore change in any release without affecting what is stored.
 *
 * A client that loses its leader cannot know whether its request was committed, and retries. The store therefore
 * remembers the outcomes of recent requests. See §8 of the Raft paper: https://raft.github.io/raft.pdf
 *
 * Invariants:
 * - The same entries produce the same snapshot on every manager.
 * - Decisions take effect only on the state on which they were made. Every manager skips the same ones.
 * - An entry that cannot be applied stops this machine. Skipping it would silently diverge from the other managers.
 */
import { dropOldest } from '../../../base/collections.ts';
import type { HistoryItem } from '../../../model/history.ts';
import type { ControlError } from '../../core/control-error.ts';
import { type Decisions, decodeEntry, type Outcome, type Part } from '../wire/entry.ts';
import { History, isLogged } from './history.ts';
import { decodeImage, encodeImage, type StoreImage } from './image.ts';
import { toChange } from './row-patches.ts';
import { TABLE_NAMES } from './rows.ts';
import { type ReadonlyState, State, type StateSnapshot, type StoreChange } from './state.ts';
import { corrupt, tooNew } from './store-error.ts';

/** A retry is recognized only while fewer than this many other requests have been applied since the original. */
const OUTCOMES_MAX = 4_096;

export interface MachineEntry {
  readonly index: number;
  readonly term: number;
  readonly data: Uint8Array;
}

export interface StoreMachineConfig {
  /** Called once if a log entry is corrupt or was written by a newer version. The process should exit. */
  onFatal(error: ControlError): void;
  /** Called with each audit entry: a user's change, or a setting that Shoal changed. Also fires during log replay. */
  onRecord?(entry: HistoryItem, proposer: string | undefined): void;
  /** Receives the state at each `state_check`, so that managers can compare their replicas. */
  onCheck?(index: number, state: StateSnapshot): void;
}

/** Called after each batch of log entries with all changes in order. */
export type ChangeListener = (changes: readonly StoreChange[]) => void;

/** The leader's own decisions, with the changed rows of each effect. */
export interface OwnDecisions extends Decisions {
  readonly changes?: readonly (readonly StoreChange[])[];
}

/** Holds the cluster state, which is a deterministic function of the Raft log entries applied so far. */
export class StoreMachine {
  readonly #config: StoreMachineConfig;
  readonly #state = new State();
  /** The latest outcomes by deduplication ID, oldest first. */
  #outcomes = new Map<string, Outcome>();
  readonly #history = new History();
  /** The parts of unfinished decisions, in order. */
  #parts: readonly Part[] = [];
  readonly #own = new WeakMap<Uint8Array, OwnDecisions>();
  readonly #listeners = new Set<ChangeListener>();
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

  outcomeOf(dedupe: string): Outcome | undefined {
    return this.#outcomes.get(dedupe);
  }

  watch(listener: ChangeListener): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  /** Spares the leader the decoding of an entry that it has encoded, and a second copy of each row. */
  expect(data: Uint8Array, decisions: OwnDecisions): void {
    this.#own.set(data, decisions);
  }

  /** @returns Whether decisions took effect with this entry. */
  apply({ index, term, data }: MachineEntry): boolean {
    if (this.#failure !== undefined) return false;
    const entry = this.#own.get(data) ?? decodeEntry(data);
    this.#own.delete(data);
    if (typeof entry === 'string') return this.#fail(entry, index);
    try {
      const decisions = 'text' in entry ? this.#collect(entry) : entry;
      if (decisions === undefined) return false;
      this.#parts = [];
      if (decisions.term !== term || decisions.base !== this.#state.version) return false;
      this.#commit(decisions, index);
      return true;
    } catch {
      return this.#fail('malformed', index);
    }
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
    return encodeImage({
      state: this.#state.snapshot(),
      outcomes: [...this.#outcomes],
      history: this.wholeHistory(),
      parts: this.#parts,
    });
  }

  /**
   * Replaces the state with a snapshot, and notifies listeners of the differences.
   * @throws ControlError `CONTROL_STORE_CORRUPT`, `CONTROL_STORE_SCHEMA`; the state is then unchanged.
   */
  restore(data: Uint8Array): void {
    this.load(decodeImage(data));
  }

  protected load(image: StoreImage): void {
    this.applied();
    const before = this.#listeners.size > 0 ? this.#state.snapshot() : undefined;
    this.#state.replace(image.state);
    this.#outcomes = new Map(image.outcomes.slice(-OUTCOMES_MAX));
    this.#history.replace(image.history);
    this.#parts = image.parts;
    this.#failure = undefined;
    if (before === undefined) return;
    this.#pendingChanges = differences(before, this.#state.snapshot());
    this.applied();
  }

  /** Writes rows, whatever their `before` is, and sets the store's version. */
  protected write(changes: Iterable<StoreChange>, version: number): void {
    for (const { table, key, after } of changes) {
      const change = { table, key, before: this.#state.row(table, key), after } as StoreChange;
      this.#state.put(change);
      if (this.#listeners.size > 0) this.#pendingChanges.push(change);
    }
    this.#state.setVersion(version);
  }

  /** Returns the decisions with their last part. Parts are dropped if Raft refused one, or their leader lost its term. */
  #collect(part: Part): Decisions | undefined {
    const earlier = this.#parts[0]?.id === part.id ? this.#parts : [];
    this.#parts = part.index === earlier.length ? [...earlier, part] : [];
    if (this.#parts.length !== part.count) return undefined;
    return JSON.parse(this.#parts.map(({ text }) => text).join(''));
  }

  #commit({ effects, changes }: OwnDecisions, index: number): void {
    for (const [position, effect] of effects.entries()) {
      const { answer, version, rows = [], history = [] } = effect;
      // Decoded lazily, because a patch may refer to a row that the one before it has written.
      this.write(
        changes?.[position] ?? rows.values().map((row) => toChange(this.#state, row)),
        version,
      );
      if (answer !== undefined) this.#outcomes.set(...answer);
      dropOldest(this.#outcomes, OUTCOMES_MAX);
      this.#history.add(history);
      for (const entry of history)
        if (isLogged(entry)) this.#config.onRecord?.(entry, effect.proposer);
      if (effect.isCheck) this.#config.onCheck?.(index, this.#state.snapshot());
    }
  }

  #fail(fault: 'malformed' | 'unknown-format', index: number): false {
    const file = `log entry ${index}`;
    this.#failure =
      fault === 'unknown-format'
        ? tooNew(file, 0, `${file} was written by a newer version: upgrade this manager`)
        : corrupt(file, 0, `${file} is corrupt: this manager cannot continue`);
    this.#config.onFatal(this.#failure);
    return false;
  }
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
