/** Converts between changed rows and the patches that the log holds. */
import { assert } from '../../../base/assert.ts';
import type { RowPatch } from '../wire/entry.ts';
import { applyPatch, diff, type Path } from '../wire/patch.ts';
import { isTableName } from './rows.ts';
import type { ReadonlyState, StoreChange } from './state.ts';

const SPECS: readonly Path[] = [['spec'], ['previousSpec']];
const TASK_PARTS: readonly Path[] = [
  ['spec', 'task'],
  ['spec', 'labels'],
  ['endpoint', 'ports'],
];

/** @param state The state immediately before this change. */
export function toRowPatch(state: ReadonlyState, change: StoreChange): RowPatch {
  const { table, key, before, after } = change;
  return after === undefined
    ? [table, key]
    : [table, key, diff(before, after, findSources(state, change))];
}

/** @throws AssertionFailed, TypeError if the patch was not made for this state. */
export function toChange(state: ReadonlyState, [table, key, patch]: RowPatch): StoreChange {
  assert(isTableName(table), 'the table exists');
  const before = state.row(table, key);
  const after =
    patch === undefined ? undefined : applyPatch(before, patch, (path) => resolve(state, path));
  return { table, key, before, after } as StoreChange;
}

/**
 * Lists the stored values that a row is likely to share. Without them, each of a service's thousand tasks would repeat
 * its spec, in the log and in the followers' memory. A value that is missing here only costs space.
 */
function findSources(state: ReadonlyState, change: StoreChange): Map<object, Path> | undefined {
  const { table, key, before, after } = change;
  let paths: Path[];
  const ofService = (id: string, parts: readonly Path[]) =>
    parts.map((part) => ['service', id, ...part]);
  if (table === 'service') paths = ofService(key, SPECS);
  else if (table === 'stack')
    paths = [...state.membersOf('service', key)].flatMap((id) => ofService(id, SPECS));
  else if (table === 'task' && before === undefined && after !== undefined) {
    paths = ofService(after.serviceId, TASK_PARTS);
    if (after.spec !== state.row('service', after.serviceId)?.spec.task) {
      const siblings = state.tasksOfService(after.serviceId).values();
      const sibling = siblings.find((id) => state.row('task', id)?.spec === after.spec);
      if (sibling !== undefined) paths.push(['task', sibling, 'spec']);
    }
  } else return undefined;
  return new Map(paths.map((path) => [resolve(state, path) as object, path]));
}

/** A path is a table, a key, and the names of nested fields. */
function resolve(state: ReadonlyState, [table = '', key = '', ...fields]: Path): unknown {
  return fields.reduce<unknown>(
    (value, name) => (value as Record<string, unknown> | undefined)?.[name],
    isTableName(table) ? state.row(table, key) : undefined,
  );
}
