/** Turns the compose file into one site's stack. */

import { dirname, resolve } from 'node:path';
import { type Json, type ServiceSpecJson, withContainer } from '../../../cli/client/docker-json.ts';
import { Budget } from '../../../cli/compose/budget.ts';
import type { Stack, StackService } from '../../../cli/compose/convert.ts';
import { readEnvValues } from '../../../cli/compose/env-file.ts';
import type { Variables, Warn } from '../../../cli/compose/interpolate.ts';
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
import { specError } from '../../../cli/error.ts';
import { nameInstance } from '../../../model/fleets/names.ts';
import { isDisposable } from '../../../model/lasting-data.ts';
import { PREDEFINED_NETWORKS } from '../../../model/service-model.ts';
import { constraintOfSite, formatSite, type Site } from '../../../model/sites.ts';
import type { Labels } from '../../../model/swarm-model.ts';
import { type SiteFiles, variablesOfSite, withSiteBlobs } from './site-files.ts';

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
  // An empty value is harmless where the user sees its effect, but not at one site among a hundred.
  const warn: Warn = (message, unset) => {
    if (unset === undefined) return options.warn(message);
    const label = unset.startsWith('SITE_')
      ? `add the node label ${unset.slice(5).toLowerCase()}, `
      : '';
    throw specError(
      '',
      `variable ${unset} is not set: ${label}set it in the site's .env or for all sites, or give it a default, as in \${${unset}:-}`,
    );
  };
  const facts = variablesOfSite(site.value, source.nodeLabels);
  const own = readSiteEnv(files.envFile, facts, options, warn);
  const loaded = loadCompose({
    ...options,
    paths: [...options.paths, ...(files.override ? [files.override] : [])],
    stack: nameInstance(fleet, site.value),
    overrides: (name) => facts(name) ?? own.get(name),
    warn,
  });
  return { ...loaded, file: withRollbacks(withSiteBlobs(loaded.file, files, options.warn)) };
}

function readSiteEnv(path: string | undefined, facts: Variables, options: LoadOptions, warn: Warn) {
  if (path === undefined) return new Map<string, string>();
  const budget = new Budget();
  const folder = folderOf(options);
  // The project's env files may use the site's variables, so only loading the compose file reports what they lack.
  const shared = readProjectVariables(
    [options.discoveredFrom ?? folder, folder],
    { ...options, overrides: facts },
    { budget, warn: () => {} },
  );
  return readEnvValues(path, shared, { budget, warn });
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
