/**
 * Opens the log of any release.
 *
 * Releases up to 0.9 logged commands, which only their own rules can apply. So the frozen store applies those entries,
 * and the live tables mirror its rows. Raft is unaware of this: uncommitted entries, truncation and snapshots for older
 * managers work as ever. Then a leader appends `MIGRATE_ENTRY` (`store-migration.ts`). At that entry each manager
 * converts the frozen store's snapshot, and drops the frozen store. Until a manager has saved a snapshot of its own, a
 * restart repeats all this with the same result.
 */
import { ControlError } from '../control/core/control-error.ts';
import {
  decodeImage,
  type MachineEntry,
  SNAPSHOT_SCHEMA,
  type StoreChange,
  StoreMachine,
  type StoreMachineConfig,
} from '../control/store/index.ts';
import type { HistoryItem } from '../model/history.ts';
import {
  type FrozenMachine,
  type FrozenStore,
  LAST_LEVEL,
  loadFrozenStore,
} from './frozen-store.ts';
import { convertRow } from './store-rows.ts';
import { convertOldSnapshot, convertRows, isOldSnapshot } from './store-snapshot.ts';

const COMMANDS_FORMAT = 1;

/** A format byte of its own, at which an older manager stops, and the schema to convert to. */
export const MIGRATE_ENTRY: Uint8Array = Uint8Array.of(3, SNAPSHOT_SCHEMA);

export interface MigratingStoreConfig extends StoreMachineConfig {
  /** Called after the rows were converted. */
  onMigrated?(): void;
}

export class MigratingStore extends StoreMachine {
  readonly #config: MigratingStoreConfig;
  #old: { readonly module: FrozenStore; readonly machine: FrozenMachine } | undefined;
  #hasFailed = false;

  constructor(config: MigratingStoreConfig) {
    super(config);
    this.#config = config;
  }

  /** `empty`: this manager is joining, and has received nothing yet. `previous`: as 0.9 leaves a store. */
  get format(): 'empty' | 'outdated' | 'previous' | 'current' {
    if (this.#old === undefined) return this.state.version === 0 ? 'empty' : 'current';
    const { module, machine } = this.#old;
    return module.clusterLevel(machine.state) === LAST_LEVEL ? 'previous' : 'outdated';
  }

  get needsMigration(): boolean {
    return this.#old !== undefined;
  }

  override history(): readonly HistoryItem[] {
    return this.#old?.machine.history() ?? super.history();
  }

  override wholeHistory(): readonly HistoryItem[] {
    return this.#old?.machine.wholeHistory() ?? super.wholeHistory();
  }

  override apply(entry: MachineEntry): boolean {
    const { data } = entry;
    if (this.#hasFailed) return false;
    if (data[0] === COMMANDS_FORMAT) this.#applyCommands(entry);
    else if (data[0] === MIGRATE_ENTRY[0] && Buffer.compare(data, MIGRATE_ENTRY) === 0)
      this.#migrate();
    else return super.apply(entry);
    return false;
  }

  override capture(): Iterable<Uint8Array> {
    return this.#old?.machine.capture() ?? super.capture();
  }

  override restore(data: Uint8Array): void {
    if (!isOldSnapshot(data)) {
      super.restore(data);
      this.#old = undefined;
      return;
    }
    // Decoded by today's code first, so that damage is reported by today's error class.
    const image = decodeImage(data);
    this.#openOld(data);
    this.load({ ...image, state: convertRows(image.state) });
  }

  #applyCommands(entry: MachineEntry): void {
    // An older leader may have appended commands behind the migration. It stopped there, so it has acknowledged none.
    if (this.format === 'current') return;
    const machine = this.#old?.machine ?? this.#openOld();
    machine.apply(entry);
    machine.applied();
  }

  #migrate(): void {
    if (this.#old === undefined) return;
    const image = convertOldSnapshot(Buffer.concat([...this.#old.machine.capture()]));
    this.#old = undefined;
    this.load(image);
    this.#config.onMigrated?.();
  }

  #openOld(snapshot?: Uint8Array): FrozenMachine {
    const module = this.#old?.module ?? loadFrozenStore();
    const machine = new module.StoreMachine({
      onFatal: ({ detail, message }) => {
        this.#hasFailed = true;
        this.#config.onFatal(new ControlError(detail, message));
      },
      onRecord: (entry, { proposer }) => this.#config.onRecord?.(entry, proposer),
    });
    if (snapshot !== undefined) machine.restore(snapshot);
    machine.watch((changes) => this.write(changes.map(convertChange), machine.state.version));
    this.#old = { module, machine };
    return machine;
  }
}

const convertChange = (change: StoreChange) =>
  ({ ...change, after: change.after && convertRow(change.table, change.after) }) as StoreChange;
