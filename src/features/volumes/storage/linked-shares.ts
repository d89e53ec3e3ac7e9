/** Finds the shares to which symbolic links lead. A link counts as a mount point of its own. */
import { readlink } from 'node:fs/promises';
import { join } from 'node:path';
import { SHARES_MAX, shareSchema } from '../../../model/node-schemas.ts';
import { findShare, type Share } from '../../../model/shared-storage.ts';

/** The kernel's limit for one path. */
const LINKS_MAX = 40;

const splitPath = (path: string) => path.split('/').filter(Boolean);

/**
 * Returns the shortest prefix of a path that resolves into a share. Unlike realpath(3), it stops at the share's mount
 * point, so a server that does not respond cannot block it.
 */
async function followLinks(shares: readonly Share[], path: string): Promise<Share | undefined> {
  let [source, real, links] = ['', '/', 0];
  for (const name of splitPath(path)) {
    source += `/${name}`;
    const names = [name];
    for (let next = names.shift(); next !== undefined; next = names.shift()) {
      const entry = join(real, next);
      const { type } = findShare(shares, entry) ?? {};
      if (type !== undefined) return { source, type, needsLookup: true };
      const target = await readlink(entry).catch(() => undefined);
      if (target === undefined) real = entry;
      else if (++links > LINKS_MAX) return undefined;
      else {
        names.unshift(...splitPath(target));
        if (target.startsWith('/')) real = '/';
      }
    }
  }
  return undefined;
}

/** @param places Volumes, and paths that are on a share as they are written, are skipped. */
export async function findLinkedShares(shares: readonly Share[], places: readonly string[]) {
  const linked: Share[] = [];
  if (shares.length === 0) return linked;
  const paths = new Set(places)
    .values()
    .filter((place) => place.startsWith('/') && !findShare(shares, place))
    .toArray();
  for (const path of paths.slice(0, SHARES_MAX)) {
    const { data } = shareSchema.safeParse(await followLinks(shares, path));
    if (data !== undefined) linked.push(data);
  }
  return linked;
}
