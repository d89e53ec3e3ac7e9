import { parseJson } from '../../base/json.ts';
import { splitPair } from '../../base/split-pair.ts';
import {
  type Constraint,
  checkPatternSize,
  matchesAnyValue as matchesConstraint,
  parseConstraint,
} from '../../model/constraint.ts';
import type { Labels } from '../../model/swarm-model.ts';
import { badRequest } from '../wire/errors.ts';

/** Values by key. An object matches if each key matches one of its values. */
export type Filters = ReadonlyMap<string, readonly string[]>;

/** About as many as fit into a request line. */
export const FILTER_VALUES_MAX = 1000;

export const CONTAINER_FILTERS = [
  ...['ancestor', 'before', 'exited', 'expose', 'health', 'id', 'isolation', 'is-task', 'label'],
  ...['name', 'network', 'publish', 'since', 'status', 'volume', 'annotation'],
];

const METACHARACTER = /[.*+?()[\]\\^$|]/;

const invalid = (what: string) =>
  badRequest(what === '' ? 'invalid filter' : `invalid filter ${what}`);

/**
 * Parses the `filters` parameter: `{"label":{"k=v":true}}`, or `{"label":["k=v"]}` from old clients.
 *
 * @param known Supported keys. Like Docker, rejects others.
 */
export function parseFilters(parameter: string | null, known: readonly string[]): Filters {
  const filters = new Map<string, readonly string[]>();
  if (parameter === null || parameter === '') return filters;
  const parsed = parseJson(parameter);
  if (parsed === null) return filters;
  if (typeof parsed !== 'object' || Array.isArray(parsed)) throw invalid('');
  let count = 0;
  for (const [key, raw] of Object.entries(parsed)) {
    if (!known.includes(key)) throw invalid(`'${key}'`);
    if (raw === null || typeof raw !== 'object') throw invalid(`'${key}'`);
    const values: unknown[] = Array.isArray(raw) ? raw : Object.keys(raw);
    count += values.length;
    if (count > FILTER_VALUES_MAX || !values.every((value) => typeof value === 'string')) {
      throw invalid(`'${key}'`);
    }
    if (values.length > 0) filters.set(key, values as string[]);
  }
  return filters;
}

/** Returns true if the key is absent or one of its values passes `test`. */
export function matchesAny(
  filters: Filters,
  key: string,
  test: (value: string) => boolean,
): boolean {
  return filters.get(key)?.some(test) ?? true;
}

export const matchesValue = (filters: Filters, key: string, ...subjects: readonly string[]) =>
  matchesAny(filters, key, (value) => subjects.includes(value));

export const matchesPrefix = (filters: Filters, key: string, ...subjects: readonly string[]) =>
  matchesAny(filters, key, (value) => subjects.some((one) => one.startsWith(value)));

/** Caches the compiled values of a request's filter, so that each is compiled once. */
const compiledValues = new WeakMap<readonly string[], readonly (Constraint | string)[]>();

/**
 * Takes the values as regular expressions that match any part, as Docker does for names and ids of containers and
 * networks.
 */
export function matchesPattern(filters: Filters, key: string, subject: string): boolean {
  const values = filters.get(key);
  if (values === undefined || values.some((value) => subject.includes(value))) return true;
  const compiled = compiledValues.get(values) ?? compileValues(key, values);
  compiledValues.set(values, compiled);
  return compiled.some((one) => typeof one !== 'string' && matchesConstraint(one, [subject]));
}

function compileValues(key: string, values: readonly string[]): (Constraint | string)[] {
  const texts = values.filter((value) => METACHARACTER.test(value)).map((one) => `name==/${one}/`);
  if (checkPatternSize(texts) !== undefined) throw invalid(`'${key}': its patterns are too long`);
  return texts.map(parseConstraint);
}

/** Values are `k` or `k=v`; all of them must match. */
export function matchesLabels(filters: Filters, key: string, labels: Labels): boolean {
  return (filters.get(key) ?? []).every((wanted) => {
    const [name, value] = splitPair(wanted, undefined);
    return Object.hasOwn(labels, name) && labels[name] === (value ?? labels[name]);
  });
}

/** @throws ApiError if a value is not in `allowed`. */
export function requireValues(filters: Filters, key: string, allowed: readonly string[]): void {
  for (const value of filters.get(key) ?? []) {
    if (!allowed.includes(value)) throw invalid(`'${key}=[${value}]'`);
  }
}

/** A boolean filter; `undefined` if absent. @throws ApiError on contradicting values. */
export function booleanFilter(filters: Filters, key: string): boolean | undefined {
  const values = filters.get(key);
  if (values === undefined) return undefined;
  requireValues(filters, key, ['true', '1', 'false', '0']);
  const booleans = new Set(values.map((value) => value === 'true' || value === '1'));
  if (booleans.size > 1) throw invalid(`'${key}=[${values.join(' ')}]'`);
  return booleans.has(true);
}
