import { type ObjectKind, SwarmError } from '../../model/swarm-error.js';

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
  const notFound = () =>
    new SwarmError({ code: 'SWARM_NOT_FOUND', kind, ref }, `no such ${kind}: ${ref}`);
  if (ref === '') throw notFound();
  const byId = objects.find(({ id }) => id === ref);
  if (byId !== undefined) return byId;
  const named = objects.filter((object) => namesOf(object).includes(ref));
  const matches = named.length > 0 ? named : objects.filter(({ id }) => id.startsWith(ref));
  const match = matches[0];
  if (match === undefined) throw notFound();
  if (matches.length > 1) {
    throw new SwarmError(
      { code: 'SWARM_AMBIGUOUS', kind, ref, count: matches.length },
      `${ref} matches ${matches.length} objects: use more digits of the id`,
    );
  }
  return match;
}
