import { listSome } from '../../base/list-some.ts';
import type { Credential } from '../../model/access.ts';
import { type ObjectKind, SwarmError } from '../../model/swarm-error.ts';
import { apiNotFound, badRequest } from '../wire/errors.ts';

const LISTED_IDS_MAX = 8;

/**
 * Finds an object as Docker does: by full id, else by exact name, else by a unique prefix of the id.
 *
 * @throws SwarmError SWARM_NOT_FOUND, SWARM_AMBIGUOUS
 */
export function resolve<T extends { readonly id: string }>(
  kind: ObjectKind,
  ref: string,
  objects: readonly T[],
  namesOf: (object: T) => readonly string[],
): T {
  const byId = objects.find(({ id }) => id === ref);
  if (byId !== undefined) return byId;
  const named = objects.filter((object) => namesOf(object).includes(ref));
  const matches = named.length > 0 ? named : objects.filter(({ id }) => id.startsWith(ref));
  const [match] = matches;
  if (match === undefined || ref === '')
    throw new SwarmError({ code: 'SWARM_NOT_FOUND', kind, ref }, `no such ${kind}: ${ref}`);
  if (matches.length > 1) {
    throw new SwarmError(
      { code: 'SWARM_AMBIGUOUS', kind, ref, count: matches.length },
      `${ref} matches ${matches.length} objects: use more digits of the id`,
    );
  }
  return match;
}

/** Returns the id for a name, an id, or the id as lists print it. A shorter prefix could be a name that was just revoked. */
export function resolveCredential(ref: string, all: readonly Credential[]): string {
  const shorten = ({ id }: Credential) => id.slice(0, 12);
  const byId = all.filter((one) => one.id === ref || shorten(one) === ref);
  const matches = byId.length > 0 ? byId : all.filter(({ name }) => name === ref);
  if (matches[0] === undefined)
    throw apiNotFound(`no credential has the name or id ${ref}: see 'shoal access ls'`);
  if (matches.length === 1) return matches[0].id;
  const ids = listSome(matches.map(shorten), LISTED_IDS_MAX);
  throw badRequest(`credential ${ref} is ambiguous: give one of the ids ${ids}`);
}
