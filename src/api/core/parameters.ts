import type { StopOptions } from '../../model/task-process.ts';
import { badRequest } from '../wire/errors.ts';

/** A boolean query parameter. Like Docker, takes everything except these values as true. */
export function flagOf(query: URLSearchParams, name: string): boolean {
  const value = (query.get(name) ?? '').trim().toLowerCase();
  return !['', '0', 'no', 'false', 'none'].includes(value);
}

/** The `version` parameter of an update: the object's version that the client read. */
export function requestedVersion(query: URLSearchParams, what: string): number {
  const text = query.get('version') ?? '';
  if (!/^\d{1,15}$/.test(text)) throw badRequest(`invalid ${what} version '${text}'`);
  return Number(text);
}

/** Stands for "no limit", and still fits a timer. */
export const GRACE_MS_MAX = 20 * 24 * 3_600_000;

/** Reads the parameters of `stop` and `restart`. A negative `t` means no limit. */
export function parseStop(query: URLSearchParams): StopOptions {
  const signal = query.get('signal') ?? '';
  const seconds = query.get('t') ?? '';
  if (!/^(?:-?\d{1,15})?$/.test(seconds))
    throw badRequest(`invalid value for t: '${seconds}': use a whole number of seconds`);
  const graceMs =
    Number(seconds) < 0 ? GRACE_MS_MAX : Math.min(GRACE_MS_MAX, Number(seconds) * 1000);
  return { ...(signal !== '' && { signal }), ...(seconds !== '' && { graceMs }) };
}
