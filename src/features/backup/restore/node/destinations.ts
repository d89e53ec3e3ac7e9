/** Finds where each source of a restore really is on this node, and brings its staged data within a rename of there. */
import { mkdir } from 'node:fs/promises';
import { dirname, relative } from 'node:path';
import { isBelow } from '../../../../base/paths.ts';
import type { StoredVolume } from '../../../volumes/storage/stores.ts';
import { isBind, nameStaged, nameWorkspace } from '../core/staging.ts';
import type { RestoreJob, RestoreSource } from '../wire/requests.ts';
import { graft, inspect, locateSite, moveTree, type Site, spreadOverDisks } from './sites.ts';
import type { EntrySwap } from './swaps.ts';

type Job = Omit<RestoreJob, 'access' | 'dataSnapshot'>;

export interface Destination extends RestoreSource {
  /** Absent for an ordinary volume, and in a drill. */
  readonly site: Site | undefined;
  /** The path of the closest other site that contains this one. */
  readonly outer: string | undefined;
  /** The path or the volume in which it is staged. */
  readonly staged: string;
  /** It is a mount point, and may fit on no other disk. So it is downloaded into that, once its tasks have stopped. */
  readonly isDeferred: boolean;
}

/** `path` has its complete restored data. */
type Ready = Destination & { readonly path: string };

export interface Assembly {
  readonly volumes: Ready[];
  readonly renames: { readonly staged: string; readonly target: string }[];
  readonly entrySwaps: EntrySwap[];
  readonly unrestored: string[];
}

export const nameScratch = (job: Job) => `.${nameWorkspace(job)}-${job.attempt}`;

function findHostPath({ bindings }: Job, source: string, volumes: readonly StoredVolume[]) {
  if (isBind(source)) return source;
  const volume = volumes.find(({ name }) => name === source);
  return volume ? volume.boundTo : bindings?.find((one) => one.volume === source)?.path;
}

export async function locateDestinations(
  job: Job,
  volumes: readonly StoredVolume[],
): Promise<Destination[]> {
  const located: (RestoreSource & Pick<Destination, 'site'>)[] = [];
  for (const one of job.sources) {
    const path = job.isDrill ? undefined : findHostPath(job, one.source, volumes);
    const site = path === undefined ? undefined : await locateSite(path, job.excludedMounts);
    const isRepeated = site && located.some((other) => other.site?.path === site.path);
    if (job.isDump || !isRepeated) located.push({ ...one, site });
  }
  const sites = located
    .flatMap(({ site }) => site ?? [])
    .sort((a, b) => b.path.length - a.path.length);
  return located.map((one) => {
    const { site, source } = one;
    const outer = site && sites.find((other) => other !== site && isBelow(site.path, other.path));
    // The manager tells a dump's loader what to mount, and knows only the source.
    // Some plugins allow only sequential writes, which restic does not use, so their files are downloaded here first.
    const own = job.isDump || (one.needsMount && !one.isInPlace) ? undefined : site;
    const staged = nameStaged(job, own?.path ?? source);
    const isDeferred = own?.mounts.has(own.path) === true && outer === undefined;
    return { ...one, outer: outer?.path, staged, isDeferred };
  });
}

/** The tasks must have stopped. `suffix` ends the names of the directories that will keep the replaced data. */
export async function assembleSites(
  job: Job,
  ready: readonly Ready[],
  suffix: string,
  signal: AbortSignal,
): Promise<Assembly> {
  const volumes = ready.filter(({ site }) => site === undefined);
  const assembly: Assembly = { volumes, renames: [], entrySwaps: [], unrestored: [] };
  const innerFirst = ready
    .flatMap(({ site, ...one }) => (site ? { ...one, site } : []))
    .sort((a, b) => b.site.path.length - a.site.path.length);
  for (const { site, outer, path, staged: name } of innerFirst) {
    const container = innerFirst.find((one) => one.site.path === outer);
    if (container) {
      // The outer source has these files too, but may have been read in place while they changed.
      await graft(path, container.path, relative(container.site.path, site.path), signal);
      continue;
    }
    const staged = site.mounts.has(site.path) ? path : nameStaged(job, site.path);
    // Through a symbolic link in a parent, two different paths may name the staged directory.
    if (inspect(staged) === undefined) {
      await mkdir(dirname(staged), { recursive: true });
      await moveTree(path, staged, signal);
    }
    if (site.mounts.size === 0) assembly.renames.push({ staged, target: site.path });
    else {
      const names = { scratch: nameScratch(job), suffix };
      const { swaps, unrestored } = await spreadOverDisks(site, staged, names, signal);
      assembly.entrySwaps.push(...swaps);
      assembly.unrestored.push(...unrestored);
    }
    // The engine expects the staged volume's directory when it removes that volume.
    if (!isBind(name)) await mkdir(path, { recursive: true });
  }
  return assembly;
}
