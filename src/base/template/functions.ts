import { printableJson } from '../printable.ts';
import { printf } from './printf.ts';
import {
  asCount,
  checkLength,
  describeValue,
  isComposite,
  isTrue,
  jsonOf,
  scalarOf,
  show,
  TemplateError,
  templateList,
  templateText,
  type Value,
} from './value.ts';

export interface TemplateFunction {
  readonly argumentsMin: number;
  readonly argumentsMax: number;
  readonly call: (...args: Value[]) => Value;
}

export type Functions = ReadonlyMap<string, TemplateFunction>;

const LIST_ITEMS_MAX = 1 << 20;

const taking = (
  argumentsMin: number,
  argumentsMax: number,
  call: TemplateFunction['call'],
): TemplateFunction => ({ argumentsMin, argumentsMax, call });
const fixed = (call: TemplateFunction['call']) => taking(call.length, call.length, call);
const atLeast = (count: number, call: TemplateFunction['call']) => taking(count, Infinity, call);

function isEqual(left: Value, right: Value): boolean {
  const [a, b] = [scalarOf(left) ?? null, scalarOf(right) ?? null];
  if (a === null || b === null || (typeof a === typeof b && !isComposite(a))) return a === b;
  throw incomparable(a, b);
}

function isLess(left: Value, right: Value): boolean {
  const [a, b] = [scalarOf(left), scalarOf(right)];
  if (typeof a === 'number' && typeof b === 'number') return a < b;
  if (typeof a === 'string' && typeof b === 'string') return a < b;
  throw incomparable(a, b);
}

const incomparable = (a: Value, b: Value) =>
  new TemplateError(`${describeValue(a)} cannot be compared with ${describeValue(b)}`);

function itemsOf(value: Value): readonly Value[] {
  if (isComposite(value) && value.kind === 'list') return value.items;
  throw new TemplateError(`a list is needed, not ${describeValue(value)}`);
}

function lengthOf(value: Value): number {
  const scalar = scalarOf(value);
  if (typeof scalar === 'string') return Buffer.byteLength(scalar);
  return isComposite(value) && 'entries' in value ? value.entries.size : itemsOf(value).length;
}

function index(value: Value, key: Value): Value {
  if (isComposite(value) && 'entries' in value) {
    const name = scalarOf(key);
    return value.entries.get(typeof name === 'string' ? name : templateText(key)) ?? '';
  }
  const items = itemsOf(value);
  if (asCount(key) < items.length) return items[asCount(key)];
  throw new TemplateError(`a list of ${items.length} has no index ${show(key)}`);
}

function slice(value: Value, ...bounds: Value[]): Value {
  const whole = typeof scalarOf(value) === 'string' ? templateText(value) : itemsOf(value);
  const [start = 0, end = whole.length] = bounds.map(asCount);
  if (start > end || end > whole.length)
    throw new TemplateError(`a length of ${whole.length} has no slice from ${start} to ${end}`);
  return typeof whole === 'string'
    ? whole.slice(start, end)
    : templateList(whole.slice(start, end));
}

/** Go's `Sprint` puts a space between two operands if neither is a string. */
function print(...args: Value[]): string {
  const isText = (at: number) => at < 0 || typeof scalarOf(args[at]) === 'string';
  return args.map((value, at) => (isText(at) || isText(at - 1) ? '' : ' ') + show(value)).join('');
}

function split(text: Value, separator: Value): Value {
  const parts = templateText(text).split(templateText(separator), LIST_ITEMS_MAX + 1);
  if (parts.length <= LIST_ITEMS_MAX) return templateList(parts);
  throw new TemplateError(`the result has more than ${LIST_ITEMS_MAX} parts`);
}

function join(list: Value, separator: Value): string {
  checkLength(itemsOf(list).length * templateText(separator).length);
  return itemsOf(list).map(templateText).join(templateText(separator));
}

function pad(text: Value, before: Value, after: Value): string {
  checkLength(asCount(before) + asCount(after));
  return (
    templateText(text) &&
    ' '.repeat(asCount(before)) + templateText(text) + ' '.repeat(asCount(after))
  );
}

/** Makes a function that prints its arguments, and replaces what `pattern` finds. */
const escaping = (pattern: RegExp, replace: (character: string) => string) =>
  atLeast(0, (...args) => {
    const text = print(...args);
    // A character becomes at most 9 others.
    checkLength(9 * text.length);
    return text.replace(pattern, replace);
  });
const hex = (code: number, digits: number) => code.toString(16).toUpperCase().padStart(digits, '0');
const ENTITIES: Readonly<Record<string, string>> = { '&': 'amp', '<': 'lt', '>': 'gt' };

/** Go's built-in functions, except `call`. */
export const GO_FUNCTIONS = {
  // The executor stops at the argument that decides these two, so that one is the last.
  and: atLeast(1, (...args) => args.at(-1)),
  or: atLeast(1, (...args) => args.at(-1)),
  not: fixed((value) => !isTrue(value)),
  eq: atLeast(2, (first, ...others) => others.some((other) => isEqual(first, other))),
  ne: fixed((a, b) => !isEqual(a, b)),
  lt: fixed(isLess),
  le: fixed((a, b) => !isLess(b, a)),
  gt: fixed((a, b) => isLess(b, a)),
  ge: fixed((a, b) => !isLess(a, b)),
  len: fixed(lengthOf),
  index: atLeast(1, (value, ...keys) => keys.reduce(index, value)),
  slice: taking(1, 3, slice),
  print: atLeast(0, print),
  println: atLeast(0, (...args) => `${args.map((value) => show(value)).join(' ')}\n`),
  printf: atLeast(1, (format, ...args) => printf(templateText(format), args)),
  html: escaping(/[&<>"']/g, (c) => `&${ENTITIES[c] ?? `#${c.charCodeAt(0)}`};`),
  js: escaping(/[\\'"<>&=\p{Cc}]/gu, (c) =>
    '\\\'"'.includes(c) ? `\\${c}` : `\\u${hex(c.charCodeAt(0), 4)}`,
  ),
  urlquery: escaping(/[^\w.~-]/gu, (c) =>
    c === ' ' ? '+' : [...Buffer.from(c)].map((byte) => `%${hex(byte, 2)}`).join(''),
  ),
};

/** In a table's header these functions return their first argument. */
const OF_ROWS = {
  json: fixed((value) => printableJson(jsonOf(value), 0)),
  split: fixed(split),
  join: fixed(join),
  title: fixed((text) =>
    templateText(text).replace(/(?<![\p{L}\p{N}_])\p{L}/gu, (c) => c.toUpperCase()),
  ),
  lower: fixed((text) => templateText(text).toLowerCase()),
  upper: fixed((text) => templateText(text).toUpperCase()),
  truncate: fixed((text, count) => templateText(text).slice(0, asCount(count))),
};

/** Go's functions, and those that docker adds. */
export const FUNCTIONS: Functions = new Map(
  Object.entries({ ...GO_FUNCTIONS, pad: fixed(pad), ...OF_ROWS }),
);

export const HEADER_FUNCTIONS: Functions = new Map([
  ...FUNCTIONS,
  ...Object.keys(OF_ROWS).map((name) => [name, atLeast(1, (value) => value)] as const),
]);
