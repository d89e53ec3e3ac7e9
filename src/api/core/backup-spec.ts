import { compareText } from '../../base/collections.ts';
import { cleanPath, isBelow } from '../../base/paths.ts';
import { readLabel } from '../../model/labels.ts';
import { listLastingMounts } from '../../model/lasting-data.ts';
import { listDataMounts, selectsTarget } from '../../model/pins.ts';
import { selectsMount } from '../../model/service-mistakes.ts';
import type { ServiceSpec } from '../../model/service-model.ts';
import { isSharedByDriver } from '../../model/shared-storage.ts';

const MOUNT_LABELS = ['shoal.backup.exclude', 'shoal.backup.files'] as const;

/** Warns about labels that would not save or restore what they seem to. */
export const backupWarnings = (spec: ServiceSpec) => [
  ...unmatchedWarnings(spec),
  ...containedWarnings(spec),
  ...dumpWarnings(spec),
  ...inPlaceWarnings(spec),
];

function unmatchedWarnings(spec: ServiceSpec): string[] {
  return (['shoal.backup.exclude', 'shoal.backup.in-place'] as const).flatMap((name) =>
    (readLabel(name, spec.labels) ?? [])
      .filter((path) => !selectsMount(spec, path))
      .map(
        (path) => `${path} in label ${name} matches no mount, unless it is a VOLUME of the image`,
      ),
  );
}

function containedWarnings(spec: ServiceSpec): string[] {
  const excluded = readLabel('shoal.backup.exclude', spec.labels);
  if (excluded === undefined || readLabel('shoal.backup.dump', spec.labels)) return [];
  const binds = listDataMounts(spec, 1)
    .filter(({ type }) => type === 'bind')
    .map(({ source, target }) => ({
      target,
      path: cleanPath(source),
      isExcluded: selectsTarget(excluded, target),
    }))
    // In this order, each directory is followed by everything below it.
    .sort((a, b) => compareText(`${a.path}/`, `${b.path}/`));
  const warnings = [];
  let saved: string | undefined;
  for (const { target, path, isExcluded } of binds)
    if (saved === undefined || !isBelow(path, saved)) saved = isExcluded ? undefined : path;
    else if (isExcluded)
      warnings.push(
        `${target} in label shoal.backup.exclude is still saved and restored as a part of ${saved}: move its source out of that directory`,
      );
  return warnings;
}

function inPlaceWarnings(spec: ServiceSpec): string[] {
  const selected = readLabel('shoal.backup.in-place', spec.labels) ?? [];
  const targets = listDataMounts(spec, 1)
    .map(({ target }) => target)
    .filter((target) => selectsTarget(selected, target));
  if (targets.length === 0) return [];
  return [
    `backups read ${targets.join(', ')} in place, so a file that changes meanwhile may be saved incomplete: keep databases out of the label shoal.backup.in-place`,
  ];
}

function dumpWarnings(spec: ServiceSpec): string[] {
  const { labels } = spec;
  if (readLabel('shoal.backup.dump', labels) === undefined) return [];
  const others = MOUNT_LABELS.flatMap((name) => readLabel(name, labels) ?? []);
  const remote = listLastingMounts(spec, 1).filter(isSharedByDriver);
  const dumped = [...listDataMounts(spec, 1), ...remote].filter(
    ({ target, readOnly }) => !readOnly && !selectsTarget(others, target),
  );
  const warnings = [];
  if (readLabel('shoal.backup.restore', labels) === undefined)
    warnings.push(
      'its dumps cannot be restored without a command: add the label shoal.backup.restore',
    );
  if (new Set(dumped.map(({ source }) => source)).size > 1)
    warnings.push(
      `backups save only the dump instead of ${dumped.map(({ target }) => target).join(', ')}: list the mounts that it does not contain in the label shoal.backup.files`,
    );
  if (dumped.length === 0 && others.length > 0)
    warnings.push(
      `no mount is left to load its dump into: remove the database's mount from ${MOUNT_LABELS.join(' and ')}`,
    );
  return warnings;
}
