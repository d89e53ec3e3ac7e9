/** Accounts for the parts of a backup that a restore does not put back. */
import { cleanPath, isBelow } from '../../../../base/paths.ts';
import { selectsTarget } from '../../../../model/pins.ts';
import type { Omission, RestoreSource } from '../wire/requests.ts';
import { isBind } from './staging.ts';

export const isNamed = (name: string, { source, target }: RestoreSource) =>
  name === source || (isBind(name) && target !== undefined && selectsTarget([name], target));

export const isKnownMount = (
  name: string,
  saved: readonly RestoreSource[],
  matched: readonly RestoreSource[],
) =>
  [...saved, ...matched].some((one) => isNamed(name, one)) ||
  matched.some(({ source }) => isBind(source) && isBelow(name, cleanPath(source)));

/**
 * Applies `--exclude`. Each name is a mount's source or target, or a mount point within a bind mount.
 *
 * @param matched The saved mounts for which the replica has one, with their present sources.
 * @param labelled The targets in the label `shoal.backup.exclude`. They are restored if they can be, but need not be.
 */
export function selectSources(
  saved: readonly RestoreSource[],
  matched: readonly RestoreSource[],
  excluded: readonly string[],
  labelled: readonly string[] = [],
) {
  const all = [...saved, ...matched];
  const inner = excluded.filter((name) => !all.some((one) => isNamed(name, one)));
  const unknown = inner.find((name) => !isKnownMount(name, saved, matched));
  if (unknown !== undefined)
    throw new Error(
      `--exclude ${unknown} is no mount in the backup: name one of ${saved.map(({ source }) => source).join(', ')}`,
    );
  const isSelected = (names: readonly string[], { name: entry }: RestoreSource) =>
    all.some((one) => one.name === entry && names.some((name) => isNamed(name, one)));
  const sources = matched.filter((one) => !isSelected(excluded, one));
  const isOptional = (one: RestoreSource) => isSelected([...excluded, ...labelled], one);
  return {
    sources,
    excludedMounts: inner.map(cleanPath),
    optional: sources.filter(isOptional).map(({ name }) => name),
    omitted: saved
      .filter(({ name }) => !sources.some((one) => one.name === name))
      .map(
        (one): Omission => ({
          source: one.source,
          cause: isOptional(one) ? 'excluded' : 'unmounted',
        }),
      ),
  };
}

const CAUSES: Record<Omission['cause'], string> = {
  excluded: 'it is excluded',
  unmounted: 'the service has no mount that can receive it',
  unwritable: 'it is a read-only mount, or a mounted file',
  empty: 'the dump has no data for it; its files are unchanged',
  undumped:
    'the dump has no data for it; its files are unchanged. To back it up, list its target in the label shoal.backup.files',
};

export const describeOmission = ({ source, cause }: Omission) =>
  `${source} was not restored, because ${CAUSES[cause]}`;

/** Returns the error of a restore that has left out data which the user expects. */
export function explainIncomplete(omitted: readonly Omission[]): string | undefined {
  const missing = omitted.flatMap(({ source, cause }) =>
    cause === 'excluded' || cause === 'empty' ? [] : source,
  );
  if (missing.length === 0) return undefined;
  return `was restored without ${missing.join(', ')}: correct the cause above and restore it again, or accept that with --exclude`;
}
