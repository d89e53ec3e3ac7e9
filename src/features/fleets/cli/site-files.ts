/** Finds what a site has of its own: variables, an override file, and the content of secrets and configs. */
import { existsSync, readdirSync, statSync } from 'node:fs';
import { basename, join } from 'node:path';
import { groupBy } from '../../../base/collections.ts';
import type { Variables, Warn } from '../../../cli/compose/interpolate.ts';
import type { ComposeBlob, ComposeFile } from '../../../cli/compose/model.ts';
import { nameOfFile } from '../../../cli/compose/yaml-file.ts';
import { specError, usage } from '../../../cli/error.ts';
import { slugOf } from '../../../model/fleets/names.ts';
import type { Labels } from '../../../model/swarm-model.ts';

const OVERRIDE = /^(?:docker-)?compose(?:\.override)?\.ya?ml$/i;
const BLOB_KINDS = ['secrets', 'configs'] as const;

export interface SiteFiles {
  /** It need not exist. */
  readonly directory: string;
  readonly envFile?: string;
  readonly override?: string;
}

const isDirectory = (path: string) =>
  statSync(path, { throwIfNoEntry: false })?.isDirectory() === true;
const listEntries = (directory: string) =>
  isDirectory(directory) ? readdirSync(directory).sort() : [];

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
  const entries = listEntries(root).filter((name) => !name.startsWith('.'));
  const bySlug = groupBy(
    entries.filter((name) => isDirectory(join(root, name))),
    slugOf,
  );
  const slugs = new Set(sites.map(slugOf));
  for (const [slug, [name]] of bySlug)
    if (!slugs.has(slug)) warn(`${nameOfFile(join(root, name))} is ignored: no node has that site`);
  for (const name of entries) {
    const stem = name.replace(/\.(?:env|ya?ml)$/, '');
    if (stem !== name && slugs.has(slugOf(stem)) && !isDirectory(join(root, name)))
      throw specError(
        nameOfFile(join(root, name)),
        `a site's files belong in its directory: move it to ${stem}/${name.endsWith('.env') ? '.env' : 'compose.yml'}`,
      );
  }
  return (site: string): SiteFiles => {
    const [name, twin] = bySlug.get(slugOf(site)) ?? [];
    if (name === undefined) return { directory: join(root, slugOf(site)) };
    if (twin !== undefined)
      throw specError(nameOfFile(root), `both ${name} and ${twin} match the site: remove one`);
    const directory = join(root, name);
    const [override, second] = listEntries(directory).filter((one) => OVERRIDE.test(one));
    if (second !== undefined)
      throw specError(nameOfFile(directory), `both ${override} and ${second} exist: remove one`);
    const envFile = join(directory, '.env');
    return {
      directory,
      ...(existsSync(envFile) && { envFile }),
      ...(override !== undefined && { override: join(directory, override) }),
    };
  };
}

/** Gives each secret and config the site's file of the same name, or of the name that its `file` has. */
export function withSiteBlobs(
  file: ComposeFile,
  { directory }: SiteFiles,
  warn: Warn,
): ComposeFile {
  const [secrets, configs] = BLOB_KINDS.map((kind) => {
    const folder = join(directory, kind);
    const names = listEntries(folder);
    const unused = new Set(names.filter((name) => !name.startsWith('.')));
    const blobs = Object.entries(file[kind]).map(([key, blob]) => {
      const name = [key, basename(blob?.file ?? '')].find((one) => names.includes(one));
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
      unused.delete(name);
      const { external, environment: _, content: __, name: shared, ...rest } = blob ?? {};
      const own = {
        ...rest,
        ...(!external && shared && { name: shared }),
        file: join(folder, name),
      };
      return [key, own as ComposeBlob] as const;
    });
    for (const name of unused)
      warn(
        `${nameOfFile(join(folder, name))} is ignored: the file defines no such entry under ${kind}`,
      );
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
