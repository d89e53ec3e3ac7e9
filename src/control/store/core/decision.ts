import { assert } from '../../../base/assert.ts';
import type { ObjectKind } from '../../../model/swarm-error.ts';
import type { ObjectMeta } from '../../../model/swarm-model.ts';
import type { CommandBody, SingleCommand } from './command.ts';
import { notFound, refuse } from './refuse.ts';
import type { StoreRows, TableName } from './rows.ts';
import { ONLY_ROW, type ReadonlyState, type StoreChange } from './state.ts';

/** Changes in order, and the id of the command's main object. */
export interface Decision {
  readonly changes: readonly StoreChange[];
  readonly id: string;
}

export type CommandOf<Kind extends CommandBody['kind']> = Extract<
  CommandBody,
  { readonly kind: Kind }
> &
  Pick<SingleCommand, 'atMs' | 'actor'>;

export function change<Name extends TableName>(
  state: ReadonlyState,
  table: Name,
  key: string,
  after: StoreRows[Name] | undefined,
): StoreChange {
  return { table, key, before: state.row(table, key), after } as unknown as StoreChange;
}

export function newMeta(state: ReadonlyState, atMs: number): ObjectMeta {
  return { version: state.version + 1, createdAtMs: atMs, updatedAtMs: atMs };
}

export function touched<Row extends ObjectMeta>(state: ReadonlyState, row: Row, atMs: number): Row {
  return { ...row, version: state.version + 1, updatedAtMs: atMs };
}

/** @throws SwarmError `SWARM_OUT_OF_SEQUENCE` unless the caller has read the latest version. */
export function checkVersion(row: Pick<ObjectMeta, 'version'>, version: number): void {
  if (version !== row.version)
    throw refuse({ code: 'SWARM_OUT_OF_SEQUENCE' }, 'update out of sequence');
}

/** @throws SwarmError `SWARM_NOT_FOUND`. */
export function existing<Name extends TableName & ObjectKind>(
  state: ReadonlyState,
  table: Name,
  id: string,
): StoreRows[Name] {
  const row = state.row(table, id);
  if (row === undefined) throw notFound(table, id);
  return row;
}

export function clusterOf(state: ReadonlyState): StoreRows['cluster'] {
  const cluster = state.row('cluster', ONLY_ROW);
  assert(cluster !== undefined, 'the first command creates the cluster');
  return cluster;
}

export function secretsOf(state: ReadonlyState): StoreRows['secrets'] {
  const secrets = state.row('secrets', ONLY_ROW);
  assert(secrets !== undefined, 'the first command creates the cluster');
  return secrets;
}
