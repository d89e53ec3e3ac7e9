import type { ObjectMeta } from '../../model/swarm-model.ts';
import { formatTimeMs, nanosecondsOf } from './time.ts';

/**
 * Go's `omitempty`: maps empty values to `undefined`, which `JSON.stringify` omits. Go does not omit empty
 * structs behind pointers.
 */

export const goText = (value: string | undefined) => (value === '' ? undefined : value);
export const number = (value: number | undefined) => (value === 0 ? undefined : value);
export const goFlag = (value: boolean | undefined) => (value === true ? true : undefined);
export const list = <T>(value: readonly T[] | undefined) =>
  value === undefined || value.length === 0 ? undefined : value;

export const orAbsent = <T extends object>(value: T) =>
  Object.keys(value).length === 0 ? undefined : value;

/** Sorted by key, like maps in Go's JSON. */
export const map = (value: Readonly<Record<string, string>> = {}) => orAbsent(sorted(value));

/** Like `map`, without `omitempty`. */
export const sorted = (value: Readonly<Record<string, string>>) =>
  Object.fromEntries(Object.entries(value).sort(([a], [b]) => (a < b ? -1 : 1)));

/** A duration behind a pointer, without `omitempty` for zero. */
export const nanoseconds = (ms: number | undefined) =>
  ms === undefined ? undefined : Math.round(nanosecondsOf(ms));

/** The members with which every object of the swarm begins. */
export const metaJson = (object: ObjectMeta & { readonly id: string }) => ({
  ID: object.id,
  Version: { Index: object.version },
  CreatedAt: formatTimeMs(object.createdAtMs),
  UpdatedAt: formatTimeMs(object.updatedAtMs),
});
