import type { StoreRows, TableName } from '../control/store/index.ts';

/** Converts a row that releases up to 0.9 have stored. It must be pure and idempotent, and keep the row's version. */
export function convertRow<Name extends TableName>(
  _table: Name,
  row: StoreRows[Name],
): StoreRows[Name] {
  return row;
}
