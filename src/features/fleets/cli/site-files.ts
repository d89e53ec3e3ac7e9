/** Finds what a site has of its own: variables, an override file, and the content of secrets and configs. */

import { existsSync, readdirSync, statSync } from 'node:fs';
import { basename, join, relative, resolve } from 'node:path';
import { groupBy } from '../../../base/collections.ts';
import { isSlipOf } from '../../../base/nearest-word.ts';
import type { Overlay } from '../../../cli/compose/absolute-paths.ts';
import type { Variables } from '../../../cli/compose/interpolate.ts';
import type { ComposeBlob, ComposeFile } from '../../../cli/compose/model.ts';
import { nameOfFile } from '../../../cli/compose/yaml-file.ts';
import { specError, usage } from '../../../cli/error.ts';
import { slugOf } from '../../../model/fleets/names.ts';
import type { Labels } from '../../../model/swarm-model.ts';
import type { Warn } from '../../../model/warnings.ts';
import { listSiteFiles } from './site-directory.ts';

const OVERRIDE = /^(?:docker-)?compose(?:\.override)?\.ya?ml$/i;
export const BLOB_KINDS = ['secrets', 'configs'] as const;

export interface SiteFiles {
  /** It need not exist. */
  readonly directory: string;
  /** Every file, by its path below the directory. */
  readonly all: ReadonlySet<string>;
  readonly envFile?: string;
  readonly override?: string;
}

const isDirectory = (path: string) =>
  statSync(path, { throwIfNoEntry: false })?.isDirectory() === true;
const listEntries = (directory: string) =>
  isDirectory(directory) ? readdirSync(directory).sort() : [];
/** Numbered sites, such as `store-12` and `store-13`, are no misspellings of each other. */
const digitsOf = (slug: string) => slug.replaceAll(/\D/g, '');

/**
 * Returns each site's files. A label's value never becomes part of a path: the directory's entries are matched with it.
 *
 * @param sites All sites, so that a directory without one can be reported.
 * @param isExplicit The user has named `root`, so it must exist.
 */
export function findSiteFiles(
  root: string,
  sites: readonly string[],
  isExplicit: boolean,
  warn: Warn,
) {
  if (isExplicit && !isDirectory(root)) throw usage(`--site-dir: ${root} is not a directory`);
  // A directory that the user has named may be the project's.
  if (!isExplicit && existsSync(join(root, '.env')))
    throw specError(
      nameOfFile(join(root, '.env')),
      'no site reads it: move values for all sites to the .env beside the compose file',
    );
  const entries = listEntries(root).filter((name) => !name.startsWith('.'));
  const bySlug = groupBy(
    entries.filter((name) => isDirectory(join(root, name))),
    slugOf,
  );
  const slugs = new Set(sites.map(slugOf));
  const lacking = [...slugs].filter((slug) => !bySlug.has(slug));
  for (const [slug, [name]] of bySlug) {
    if (slugs.has(slug)) continue;
    const path = nameOfFile(join(root, name));
    const meant = lacking.find((one) => isSlipOf(slug, one) && digitsOf(slug) === digitsOf(one));
    // Otherwise it is a site that has not opened yet, or has closed.
    if (meant === undefined) warn(`${path} is ignored: no node has that site`, 'not_there_yet');
    else
      throw specError(
        path,
        `no node has that site: rename it to ${meant}, or create that directory too if both are sites`,
      );
  }
  for (const name of entries) {
    if (slugs.has(slugOf(name)) && !existsSync(join(root, name)))
      throw specError(
        nameOfFile(join(root, name)),
        'the link leads to no directory: restore its target, or remove it',
      );
    const stem = name.replace(/\.(?:env|ya?ml)$/, '');
    if (stem !== name && slugs.has(slugOf(stem)) && !isDirectory(join(root, name)))
      throw specError(
        nameOfFile(join(root, name)),
        `a site's files belong in its directory: move it to ${stem}/${name.endsWith('.env') ? '.env' : 'compose.yml'}`,
      );
  }
  return (site: string): SiteFiles => {
    const [name, twin] = bySlug.get(slugOf(site)) ?? [];
    if (name === undefined) return { directory: resolve(root, slugOf(site)), all: new Set() };
    if (twin !== undefined)
      throw specError(nameOfFile(root), `both ${name} and ${twin} match the site: remove one`);
    const directory = resolve(root, name);
    const all = new Set(listSiteFiles(directory));
    const [override, second] = all.values().filter((one) => OVERRIDE.test(one));
    if (second !== undefined)
      throw specError(nameOfFile(directory), `both ${override} and ${second} exist: remove one`);
    return {
      directory,
      all,
      ...(all.has('.env') && { envFile: join(directory, '.env') }),
      ...(override !== undefined && { override: join(directory, override) }),
    };
  };
}

/** Lays the site's files over those of the project in `folder`. The override is merged, so it replaces nothing. */
export function overlayOf({ directory, all, override }: SiteFiles, folder: string): Overlay {
  return (path) => {
    const name = relative(folder, path);
    const own = join(directory, name);
    return all.has(name) && own !== override ? own : undefined;
  };
}

/** Gives each secret and config the site's file of the same name, or of the name that its `file` has. */
export function withSiteBlobs(file: ComposeFile, { directory, all }: SiteFiles): ComposeFile {
  const [secrets, configs] = BLOB_KINDS.map((kind) => {
    const folder = join(directory, kind);
    const blobs = Object.entries(file[kind]).map(([key, blob]) => {
      const name = [key, basename(blob?.file ?? '')].find((one) => all.has(`${kind}/${one}`));
      if (name === undefined) {
        const isUsed = Object.values(file.services).some((service) =>
          service[kind]?.some((one) => (typeof one === 'string' ? one : one.source) === key),
        );
        if (!isUsed || blob?.external || !blob?.file || existsSync(blob.file))
          return [key, blob] as const;
        throw specError(
          `${kind}.${key}`,
          `no content: create ${nameOfFile(join(folder, key))}, or ${nameOfFile(blob.file)} for all sites`,
        );
      }
      const { external, environment: _, content: __, name: shared, ...rest } = blob ?? {};
      const own = {
        ...rest,
        ...(!external && shared && { name: shared }),
        file: join(folder, name),
      };
      return [key, own as ComposeBlob] as const;
    });
    return Object.fromEntries(blobs);
  });
  return { ...file, secrets: secrets ?? {}, configs: configs ?? {} };
}

/** Returns `SITE`, and `SITE_TILL_COUNT` for the node label `till-count`. A label on which the nodes differ is an error. */
export function variablesOfSite(site: string, nodeLabels: readonly Labels[]): Variables {
  const labels = groupBy(
    nodeLabels.flatMap((one) => Object.entries(one)),
    ([key]) => `SITE_${key.toUpperCase().replaceAll(/[^A-Z0-9]/g, '_')}`,
  );
  return (name) => {
    if (name === 'SITE') return site;
    const [[key, value] = [], ...others] = labels.get(name) ?? [];
    const other = others.find((one) => one[1] !== value);
    if (other === undefined) return value;
    throw specError(
      '',
      `variable ${name} is ambiguous: the site's nodes have both ${key}=${value} and ${other.join('=')}`,
    );
  };
}
