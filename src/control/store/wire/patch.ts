/**
 * The difference between two JSON values, as JSON. The log uses it to record only what has changed in a row.
 *
 * | patch                      | result                                                                   |
 * |----------------------------|--------------------------------------------------------------------------|
 * | a string, number, … `null` | that value                                                               |
 * | `["keep"]`                 | the old value                                                            |
 * | `{"a": PATCH}`             | the old object, with these fields patched or appended                    |
 * | `["drop"]`                 | deletes a field of such an object                                        |
 * | `["fields", {"a": PATCH}]` | an object with exactly these fields, in this order                       |
 * | `["list", PATCH, …]`       | an array; each patch applies to the old element after the last one used  |
 * | `["run", START, COUNT]`    | in such a list, these elements of the old array                          |
 * | `["copy", …PATH]`          | the value at a path, which the caller resolves                           |
 *
 * A patched value has the same JSON text as the original, including the order of its fields. It shares every unchanged
 * part with the old value.
 */
import { assert } from '../../../base/assert.ts';

export type Path = readonly string[];

interface Fields {
  readonly [name: string]: Patch;
}

export type Patch =
  | string
  | number
  | boolean
  | null
  | Fields
  | readonly ['keep']
  | readonly ['drop']
  | readonly ['fields', Fields]
  | readonly ['list', ...Patch[]]
  | readonly ['run', start: number, count: number]
  | readonly ['copy', ...Path];

const KEEP = ['keep'] as const;
const DROP = ['drop'] as const;

/** @param sources The paths of objects that the reader has already. They are found by identity. */
export function diff(before: unknown, after: unknown, sources?: ReadonlyMap<object, Path>): Patch {
  if (before === after) return KEEP;
  if (typeof after !== 'object' || after === null) return (after ?? null) as Patch;
  const path = sources?.get(after);
  if (path !== undefined) return ['copy', ...path];
  return Array.isArray(after)
    ? diffList(before, after, sources)
    : diffFields(before, after, sources);
}

function diffFields(before: unknown, after: object, sources?: ReadonlyMap<object, Path>): Patch {
  const [names, values] = columnsOf(after);
  const [oldNames, oldValues] = columnsOf(before);
  // Most rows keep their fields, and a position is much cheaper to read than a name.
  const patches = names.map((name, at) =>
    diff(oldNames[at] === name ? oldValues[at] : fieldOf(before, name), values[at], sources),
  );
  const changed: Record<string, Patch> = {};
  let count = 0;
  for (let at = 0; at < names.length; at++) {
    if (patches[at] === KEEP) continue;
    setField(changed, names[at] as string, patches[at]);
    count++;
  }
  let position = 0;
  for (const name of oldNames) {
    if (name === names[position]) position++;
    else if (fieldOf(after, name) !== undefined)
      return ['fields', Object.fromEntries(names.map((one, at) => [one, patches[at] as Patch]))];
    else {
      setField(changed, name, DROP);
      count++;
    }
  }
  return count === 0 && isRecord(before) ? KEEP : changed;
}

function diffList(before: unknown, after: unknown[], sources?: ReadonlyMap<object, Path>): Patch {
  const old: unknown[] = Array.isArray(before) ? before : [];
  let positions: Map<unknown, number> | undefined;
  const patches: Patch[] = [];
  let run: ['run', number, number] | undefined;
  let next = 0;
  for (const element of after) {
    const value = element ?? null;
    if (value !== old[next]) {
      positions ??= new Map(old.map((one, position) => [one, position]));
      const position = positions.get(value) ?? next;
      if (value === old[position]) next = position;
    }
    const patch = diff(old[next], value, sources);
    if (patch !== KEEP) {
      patches.push(patch);
      run = undefined;
    } else if (run !== undefined && run[1] + run[2] === next) run[2]++;
    else {
      run = ['run', next, 1];
      patches.push(run);
    }
    next++;
  }
  const isWhole = patches.length <= 1 && (run?.[2] ?? 0) === after.length && (run?.[1] ?? 0) === 0;
  return old === before && isWhole && old.length === after.length ? KEEP : ['list', ...patches];
}

/** @throws AssertionFailed, TypeError if the patch is malformed, or was not made for `before`. */
export function applyPatch(
  before: unknown,
  patch: Patch,
  resolve: (path: Path) => unknown,
): unknown {
  if (typeof patch !== 'object' || patch === null) return patch;
  if (!isOperation(patch)) {
    const fields = isRecord(before) ? { ...before } : {};
    for (const name of Object.keys(patch)) {
      const [old, one] = [fieldOf(before, name), patch[name] as Patch];
      const isDropped = isOperation(one) && one[0] === 'drop';
      // A new field goes to the end, also if the old object has it as `undefined`.
      if (isDropped || old === undefined) delete fields[name];
      if (!isDropped) setField(fields, name, applyPatch(old, one, resolve));
    }
    return fields;
  }
  if (patch[0] === 'fields')
    return Object.fromEntries(
      Object.entries(patch[1]).map(([name, one]) => [
        name,
        applyPatch(fieldOf(before, name), one, resolve),
      ]),
    );
  if (patch[0] === 'list') return applyList(Array.isArray(before) ? before : [], patch, resolve);
  assert(patch[0] === 'keep' || patch[0] === 'copy', 'the patch has a known operation');
  const value = patch[0] === 'keep' ? before : resolve(patch.slice(1));
  assert(value !== undefined, 'the value to keep or copy exists');
  return value;
}

function applyList(
  old: readonly unknown[],
  [, ...patches]: readonly ['list', ...Patch[]],
  resolve: (path: Path) => unknown,
): unknown[] {
  const list: unknown[] = [];
  let next = 0;
  for (const patch of patches) {
    if (isOperation(patch) && patch[0] === 'run') {
      const end = patch[1] + patch[2];
      assert(patch[1] >= 0 && end <= old.length, 'the run lies within the old array');
      for (next = patch[1]; next < end; next++) list.push(old[next]);
    } else list.push(applyPatch(old[next++], patch, resolve));
  }
  return list;
}

const isOperation = (patch: Patch): patch is Extract<Patch, readonly unknown[]> =>
  Array.isArray(patch);

const isRecord = (value: unknown): value is Readonly<Record<string, unknown>> =>
  typeof value === 'object' && value !== null && !Array.isArray(value);

/** Omits `undefined` values, as JSON does. */
function columnsOf(value: unknown): [names: string[], values: unknown[]] {
  if (!isRecord(value)) return [[], []];
  const [names, values] = [Object.keys(value), Object.values(value)];
  if (!values.includes(undefined)) return [names, values];
  const isSet = (_: unknown, at: number) => values[at] !== undefined;
  return [names.filter(isSet), values.filter(isSet)];
}

// Users choose some of the names, so these two must cope with a label called `__proto__`.
const fieldOf = (value: unknown, name: string): unknown =>
  isRecord(value) && Object.hasOwn(value, name) ? value[name] : undefined;

function setField(fields: Record<string, unknown>, name: string, value: unknown): void {
  if (name !== '__proto__') fields[name] = value;
  else
    Object.defineProperty(fields, name, {
      value,
      enumerable: true,
      writable: true,
      configurable: true,
    });
}
