import { printable } from '../printable.ts';

/** A value as Go's templates see it. `null` is a nil pointer, and `undefined` is a key that a map lacks. */
export type Value = undefined | null | boolean | number | string | Named | List | TemplateFields;

type Method = (...args: readonly Value[]) => Value;

interface Described {
  /** The function `json` prints this. */
  readonly json: unknown;
  readonly methods?: Readonly<Record<string, Method>>;
}

/** A string or number that prints as another text, such as a duration. */
interface Named extends Described {
  readonly kind: 'named';
  readonly value: string | number;
  readonly text: string;
}

interface List extends Described {
  readonly kind: 'list';
  readonly items: readonly Value[];
  /** Go's `[]byte` has this: `printf "%s"` prints it. */
  readonly text?: string;
}

/** Any name may be looked up in a map, but only its own fields in a struct. */
export interface TemplateFields extends Described {
  readonly kind: 'map' | 'struct';
  readonly entries: ReadonlyMap<string, Value>;
  /** The output is not for a terminal, so control characters in keys are not escaped. */
  readonly hasRawKeys?: boolean;
}

/** The template is wrong, or does not fit its data. */
export class TemplateError extends Error {}

export const isComposite = (value: Value): value is Named | List | TemplateFields =>
  typeof value === 'object' && value !== null;

/** Text from the data prints escaped, but `eq`, `index` and `json` see the original. */
export function dataText(value: string, escaped = printable(value)): Value {
  return escaped === value ? value : { kind: 'named', value, text: escaped, json: value };
}

export const keyText = ({ hasRawKeys }: TemplateFields, key: string): Value =>
  hasRawKeys ? key : dataText(key);

export const templateList = (items: readonly Value[]): Value => ({
  kind: 'list',
  items,
  json: items.map(jsonOf),
});

export const jsonOf = (value: Value): unknown =>
  isComposite(value) ? value.json : (value ?? null);

export const scalarOf = (value: Value): Value =>
  isComposite(value) && value.kind === 'named' ? value.value : value;

export function isTrue(value: Value): boolean {
  if (!isComposite(value)) return Boolean(value);
  if (value.kind === 'named') return Boolean(value.value);
  if (value.kind === 'list') return value.items.length > 0;
  return value.kind === 'struct' || value.entries.size > 0;
}

/** Formats a value as Go's `%v` does, or as `%+v`. @param leaf Formats the values that contain no others. */
export function show(value: Value, withNames = false, leaf = showLeaf): string {
  if (!isComposite(value) || value.kind === 'named') return leaf(value);
  const inner = (item: Value) => show(item, withNames, leaf);
  if (value.kind === 'list') return `[${value.items.map(inner).join(' ')}]`;
  const isMap = value.kind === 'map';
  const entries = Array.from(value.entries, ([key, item]) =>
    isMap || withNames ? `${inner(keyText(value, key))}:${inner(item)}` : inner(item),
  );
  return isMap ? `map[${entries.join(' ')}]` : `{${entries.join(' ')}}`;
}

function showLeaf(value: Value): string {
  if (isComposite(value) && value.kind === 'named') return value.text;
  return String(value ?? '<nil>');
}

export function describeValue(value: Value): string {
  const scalar = scalarOf(value);
  if (isComposite(scalar)) return `a ${scalar.kind}`;
  return scalar === undefined || scalar === null ? 'nil' : `a ${typeof scalar}`;
}

export function templateText(value: Value): string {
  if (typeof scalarOf(value) === 'string') return show(value);
  throw new TemplateError(`a string is needed, not ${describeValue(value)}`);
}

export function asCount(value: Value): number {
  const count = scalarOf(value);
  if (typeof count === 'number' && Number.isInteger(count) && count >= 0) return count;
  const given = typeof count === 'number' ? count : describeValue(value);
  throw new TemplateError(`a whole number from 0 is needed, not ${given}`);
}

/** No function returns a longer text, and no command prints more. */
export const CHARS_MAX = 64 << 20;

export function checkLength(chars: number): void {
  if (chars > CHARS_MAX)
    throw new TemplateError(`it handles more than ${CHARS_MAX >> 20} Mi characters`);
}
