/** Turns the compose file into one site's stack. */

import { dirname, resolve } from 'node:path';
import { type Json, type ServiceSpecJson, withContainer } from '../../../cli/client/docker-json.ts';
import { Budget } from '../../../cli/compose/budget.ts';
import type { Stack, StackService } from '../../../cli/compose/convert.ts';
import { readEnvValues } from '../../../cli/compose/env-file.ts';
import {
  type LoadedCompose,
  type LoadOptions,
  loadCompose,
  toStack,
} from '../../../cli/compose/load.ts';
import type { ComposeFile, ComposeService } from '../../../cli/compose/model.ts';
import { labelsOf } from '../../../cli/compose/names.ts';
import { readProjectVariables } from '../../../cli/compose/project-variables.ts';
import { mayHoldData } from '../../../cli/compose/volumes.ts';
import { nameOfFile } from '../../../cli/compose/yaml-file.ts';
import { specError } from '../../../cli/error.ts';
import { nameInstance } from '../../../model/fleets/names.ts';
import { isDisposable } from '../../../model/lasting-data.ts';
import { PREDEFINED_NETWORKS } from '../../../model/service-model.ts';
import { constraintOfSite, formatSite, type Site } from '../../../model/sites.ts';
import type { Labels } from '../../../model/swarm-model.ts';
import type { Warn } from '../../../model/warnings.ts';
import {
  BLOB_KINDS,
  overlayOf,
  type SiteFiles,
  variablesOfSite,
  withSiteBlobs,
} from './site-files.ts';
import {
  assertFilesUsed,
  assertSharedBuildSecrets,
  assertVariablesUsed,
  type Reads,
} from './site-usage.ts';

const CONDITIONS = {
  service_started: 'started',
  service_healthy: 'healthy',
  service_completed_successfully: 'completed',
} as const;

export interface InstanceSource {
  readonly fleet: string;
  readonly site: Site;
  readonly nodeLabels: readonly Labels[];
  readonly files: SiteFiles;
}

export const folderOf = ({ paths: [first = '-'] }: Pick<LoadOptions, 'paths'>): string =>
  first === '-' ? process.cwd() : dirname(resolve(first));

/** The site's labels take precedence over its env file, and that over the shell and the project's env files. */
export function loadInstance(options: LoadOptions, source: InstanceSource): LoadedCompose {
  const { fleet, site, files } = source;
  const { envFile, override } = files;
  const paths = [...options.paths, ...(override ? [override] : [])];
  const given = [...paths, ...(options.envFiles ?? []), ...(envFile ? [envFile] : [])];
  const reads: Reads = { paths: new Set(given.map((one) => resolve(one))), variables: new Set() };
  const facts = variablesOfSite(site.value, source.nodeLabels);
  const lookUp = (name: string, own: ReadonlyMap<string, string>) => {
    reads.variables.add(name);
    return facts(name) ?? own.get(name);
  };
  const own = envFile ? readSiteEnv(envFile, lookUp, options) : new Map<string, string>();
  const findOwn = overlayOf(files, folderOf(options));
  const plain = loadCompose({
    ...options,
    paths,
    stack: nameInstance(fleet, site.value),
    overrides: (name) => lookUp(name, own),
    overlay: (path) => {
      const found = findOwn(path);
      reads.paths.add(found ?? path);
      return found;
    },
    knownEnvFiles: new Map(envFile ? [[envFile, own]] : []),
    adviseOn,
  });
  // A file in the site's `secrets` or `configs` replaces these.
  for (const blob of BLOB_KINDS.flatMap((kind) => Object.values(plain.file[kind])))
    reads.paths.delete(blob?.file ?? '');
  const loaded = { ...plain, file: withRollbacks(withSiteBlobs(plain.file, files)) };
  assertFilesUsed(files, loaded, reads);
  if (envFile === undefined) return loaded;
  for (const [name, value] of own) {
    const fact = facts(name);
    // A value that agrees with the label is redundant, but nothing is lost.
    if (fact === value) reads.variables.add(name);
    else if (fact !== undefined)
      throw specError(
        nameOfFile(envFile),
        `${name} is '${fact}', from the nodes' labels, which take precedence: change the label, or remove or rename the variable`,
      );
  }
  assertVariablesUsed(envFile, own, loaded, reads);
  assertSharedBuildSecrets(envFile, own, loaded);
  return loaded;
}

function adviseOn(name: string): string {
  const label = name.startsWith('SITE_')
    ? `add the node label ${name.slice(5).toLowerCase()}, or `
    : '';
  return `${label}set it in the site's .env or for all sites`;
}

function readSiteEnv(
  path: string,
  lookUp: (name: string, own: ReadonlyMap<string, string>) => string | undefined,
  options: LoadOptions,
): ReadonlyMap<string, string> {
  const budget = new Budget();
  const folder = folderOf(options);
  // The project's env files may use the site's earlier lines, so they are read for each reference. Loading the compose
  // file reads them again, and warns then.
  const find = (name: string, earlier: ReadonlyMap<string, string>) =>
    lookUp(name, earlier) ??
    readProjectVariables(
      [options.discoveredFrom ?? folder, folder],
      { ...options, overrides: (other) => lookUp(other, earlier) },
      { budget, warn: () => {} },
    )(name);
  return readEnvValues(path, find, { budget, warn: options.warn });
}

/**
 * Docker's default pauses a failed update, which would leave a site down if it updates when nobody is watching. A
 * service that may end keeps that default, because its rollback would run an old migration again.
 */
function withRollbacks(file: ComposeFile): ComposeFile {
  const all = Object.entries(file.services);
  const awaited = new Set(
    all.flatMap(([, { depends_on = {} }]) =>
      Object.keys(depends_on).filter(
        (name) => depends_on[name]?.condition === 'service_completed_successfully',
      ),
    ),
  );
  const services = all.map(([name, service]): [string, ComposeService] => {
    const { deploy, restart = 'always' } = service;
    const restarts = deploy?.restart_policy
      ? (deploy.restart_policy.condition ?? 'any') === 'any'
      : ['always', 'unless-stopped'].includes(restart);
    if (!restarts || awaited.has(name) || deploy?.mode?.endsWith('-job')) return [name, service];
    // The previous version may be unable to run on data that the failed one has migrated.
    const hasData = service.volumes?.some((one, at) =>
      mayHoldData(one, `services.${name}.volumes[${at}]`),
    );
    if (hasData && !isDisposable(labelsOf(deploy?.labels ?? {}))) return [name, service];
    const update_config = { failure_action: 'rollback' as const, ...deploy?.update_config };
    return [name, { ...service, deploy: { ...deploy, update_config } }];
  });
  return { ...file, services: Object.fromEntries(services) };
}

/** Returns the stack with its services bound to the site. */
export function toInstance(
  loaded: LoadedCompose,
  { fleet, site }: InstanceSource,
  warn: Warn,
): Stack {
  const stack = toStack(loaded, nameInstance(fleet, site.value), warn);
  const shared = new Set(
    stack.networks.flatMap(({ name, external }) =>
      external && !PREDEFINED_NETWORKS.has(name) ? name : [],
    ),
  );
  const ofSite = { 'shoal.site': formatSite(site) };
  const services = stack.services.map((service) => {
    const { Placement, Networks } = (service.spec as ServiceSpecJson).TaskTemplate;
    const after = service.dependsOn
      .map((one) => `${one.service}:${CONDITIONS[one.condition]}`)
      .join();
    const Labels = {
      ...(service.spec['Labels'] as Labels),
      ...ofSite,
      'shoal.fleet': fleet,
      ...(after && { 'shoal.stack.after': after }),
    };
    const Constraints = [...new Set([...(Placement?.Constraints ?? []), constraintOfSite(site)])];
    // Every instance has the same short names, so a shared network gets only the full ones.
    const networks = Networks?.map((one) =>
      shared.has(one.Target)
        ? { ...one, Aliases: one.Aliases?.filter((alias) => alias !== shortNameOf(stack, service)) }
        : one,
    );
    const task = { Placement: { ...Placement, Constraints }, Networks: networks };
    const build = service.build && {
      ...service.build,
      imageName: `${fleet}_${shortNameOf(stack, service)}`,
    };
    return {
      ...service,
      ...(build && { build }),
      spec: withContainer({ ...service.spec, Labels }, {}, task),
    };
  });
  const networks = stack.networks.map((one) =>
    one.external
      ? one
      : { ...one, body: { ...one.body, Labels: { ...(one.body['Labels'] as Json), ...ofSite } } },
  );
  return { ...stack, services, networks };
}

const shortNameOf = (stack: Stack, { name }: StackService) => name.slice(stack.name.length + 1);
