/** Loads `frozen/store-0.9.cjs`, and declares the part of it that the migration uses. */
import { createRequire } from 'node:module';
import { builtProgram } from '../base/io/package-root.ts';
import type { ControlError } from '../control/core/control-error.ts';
import type { StateSnapshot, StoreChange, StoreRows } from '../control/store/index.ts';
import type { HistoryItem } from '../model/history.ts';

/** The last feature level. It had the snapshot schema 14, and every earlier level a schema of its own. */
export const LAST_LEVEL = 12;
export const LAST_SCHEMA = 14;

/** Its rows have today's types only after `convertRow`. */
export interface FrozenState {
  readonly version: number;
  rows(table: 'node'): Iterable<StoreRows['node']>;
  snapshot(): StateSnapshot;
}

export interface FrozenMachine {
  readonly state: FrozenState;
  apply(entry: { readonly index: number; readonly data: Uint8Array }): unknown;
  applied(): void;
  watch(listener: (changes: readonly StoreChange[]) => void): void;
  history(): readonly HistoryItem[];
  wholeHistory(): readonly HistoryItem[];
  capture(): Iterable<Uint8Array>;
  restore(data: Uint8Array): void;
}

export interface FrozenMachineConfig {
  onFatal(error: ControlError): void;
  onRecord?(entry: HistoryItem, command: { readonly proposer?: string }): void;
}

export interface FrozenDraft {
  readonly state: FrozenState;
  put(table: 'node', key: string, row: StoreRows['node']): void;
  run(command: {
    readonly kind: 'cluster_level';
    readonly level: number;
    readonly atMs: number;
  }): void;
}

export interface FrozenStore {
  readonly StoreMachine: new (config: FrozenMachineConfig) => FrozenMachine;
  editSnapshot(
    data: Uint8Array,
    edit: (draft: FrozenDraft) => void,
  ): { readonly state: FrozenState };
  clusterLevel(state: FrozenState): number;
  nextLevel(state: FrozenState): number;
}

let loaded: WeakRef<FrozenStore> | undefined;

/** The module takes 11 MiB, so it is cached only for as long as someone holds it. */
export function loadFrozenStore(): FrozenStore {
  const cached = loaded?.deref();
  if (cached !== undefined) return cached;
  const require = createRequire(import.meta.url);
  const path = require.resolve(builtProgram('frozen-store.cjs'));
  const frozen: FrozenStore = require(path);
  delete require.cache[path];
  loaded = new WeakRef(frozen);
  return frozen;
}
