import { familiarImageName } from '../../model/image-name.ts';
import { specError } from '../error.ts';
import type { Budget } from './budget.ts';
import { isFolder, SERVICE_PREFIX } from './build-paths.ts';
import type { Variables } from './interpolate.ts';
import {
  type BlobSource,
  type ComposeBuild,
  type ComposeFile,
  type ComposeService,
  checkBuild,
  sourceOf,
} from './model.ts';
import { type ConvertContext, labelsOf } from './names.ts';
import { resolveIn } from './read-text.ts';
import { parseBytes } from './units.ts';

const NO_ATTESTATIONS = 'the swarm gets only the layers and the configuration of an image';
const IGNORED = {
  isolation: 'it applies only to Windows',
  provenance: NO_ATTESTATIONS,
  sbom: NO_ATTESTATIONS,
} as const;
const PLATFORM = /^linux\/[a-z0-9_]+(\/[a-z0-9.]+)?$/;

/** Says how the image of a service is built. Equal recipes are built once. */
export interface Recipe {
  /** The absolute path of a folder, or a URL. */
  readonly context: string;
  /** The path is absolute unless the context is a URL. */
  readonly dockerfile: string | undefined;
  readonly inlineDockerfile: string | undefined;
  /** `docker build` and `podman build` both take these flags. */
  readonly flags: readonly string[];
  readonly secrets: readonly BuildSecret[];
  /** Each pair has the name of an additional context, and the service whose built image it is. */
  readonly bases: readonly (readonly [name: string, service: string])[];
}

export interface BuildSecret {
  readonly id: string;
  /** The path of its definition, such as `secrets.token`. */
  readonly where: string;
  readonly source: BlobSource;
}

export interface StackBuild {
  /** The path in the file, such as `services.web.build`. */
  readonly where: string;
  readonly recipe: Recipe;
  /** The file allows these platforms, such as `linux/arm64`. An empty list allows all. */
  readonly platforms: readonly string[];
  /** The image gets these names in the local engine. */
  readonly tags: readonly string[];
  /** The image's name in the swarm, if that is not the service's. */
  readonly imageName?: string;
}

/** A service that also has an `image` is built only on request, or if `findMissingImages` asks for it. */
export function isBuilt(service: ComposeService, buildsAll: boolean): boolean {
  const { image, build, pull_policy: policy } = service as Record<string, unknown>;
  return build !== undefined && build !== null && (buildsAll || !image || policy === 'build');
}

/** Checks a `build`. An argument without a value takes that of its variable, or else the Dockerfile's default. */
export function readBuild(build: unknown, where: string, variables: Variables): ComposeBuild {
  const checked = checkBuild(build, where);
  if (checked.args === undefined) return checked;
  const args = Object.entries(checked.args).map(([name, one]) => [name, one ?? variables(name)]);
  return { ...checked, args: Object.fromEntries(args.filter(([, one]) => one !== undefined)) };
}

/**
 * Returns the build of each service that gets a built image, by its name in the file.
 *
 * @throws CliError CLI_SPEC
 */
export function convertBuilds(
  file: ComposeFile,
  context: ConvertContext,
  budget: Budget,
): ReadonlyMap<string, StackBuild> {
  const services = Object.entries(file.services);
  const builds = new Map<string, StackBuild>();
  const byImage = new Map<string, StackBuild>();
  for (const [name, service] of services) {
    if (!isBuilt(service, context.buildsAll === true)) continue;
    const build = budget.spendOn(`services.${name}`, convertBuild(name, service, file, context));
    builds.set(name, build);
    if (service.image) byImage.set(familiarImageName(service.image), build);
  }
  // Files often build an image in one service, and only name it in the others.
  for (const [name, { image }] of services) {
    const build = image && !builds.has(name) && byImage.get(familiarImageName(image));
    if (build) builds.set(name, build);
  }
  return builds;
}

function convertBuild(
  name: string,
  service: ComposeService,
  file: ComposeFile,
  context: ConvertContext,
): StackBuild {
  const where = `services.${name}.build`;
  const build = checkBuild(service.build, where);
  for (const [key, reason] of Object.entries(IGNORED))
    if (build[key as keyof typeof IGNORED])
      context.warn(`${where}.${key} is ignored: ${reason}`, 'ignored_like_docker');
  if (build.dockerfile && build.dockerfile_inline !== undefined)
    throw specError(
      `${where}.dockerfile_inline`,
      'dockerfile and dockerfile_inline are mutually exclusive: remove one',
    );
  const withHome = (path: string) => path.replace(/^~(?=\/|$)/, () => context.home);
  const locate = (path: string, folder = context.folder) => resolveIn(folder, withHome(path));
  const locateContext = (one: string) => (isFolder(one) ? locate(one) : one);
  const root = locateContext(build.context);
  const dockerfile = build.dockerfile || undefined;

  const bases: [string, string][] = [];
  const contexts: string[] = [];
  for (const [key, value] of Object.entries(build.additional_contexts ?? {})) {
    const at = `${where}.additional_contexts.${key}`;
    if (!value)
      throw specError(at, 'the context is missing: give a directory, URL or service:NAME');
    const other = value.slice(SERVICE_PREFIX.length);
    const base = Object.hasOwn(file.services, other) ? file.services[other] : undefined;
    if (!value.startsWith(SERVICE_PREFIX)) contexts.push(`${key}=${locateContext(value)}`);
    else if (base === undefined)
      throw specError(
        at,
        `no service '${other}' is defined or enabled: correct the name, or enable its profile`,
      );
    else if (isBuilt(base, context.buildsAll === true)) bases.push([key, other]);
    else contexts.push(`${key}=docker-image://${base.image}`);
  }
  const ssh = Object.entries(build.ssh ?? {}).map(([id, paths]) =>
    paths ? `${id}=${paths.split(',').map((path) => locate(path))}` : id,
  );
  return {
    where,
    recipe: {
      context: root,
      dockerfile: dockerfile && isFolder(root) ? locate(dockerfile, root) : dockerfile,
      inlineDockerfile: build.dockerfile_inline,
      flags: [...flagsOf(build, where), ...flag('build-context', contexts), ...flag('ssh', ssh)],
      secrets: secretsOf(build, where, file, context),
      bases,
    },
    platforms: platformsOf(name, service, build),
    // A digest cannot be a tag.
    tags: [service.image?.split('@')[0] ?? '', ...(build.tags ?? [])].filter(Boolean),
  };
}

const flag = (name: string, values: readonly (string | undefined)[] = []) =>
  values.filter(Boolean).map((value) => `--${name}=${value}`);

const pairsOf = (mapping: ComposeBuild['labels']) =>
  Object.entries(labelsOf(mapping))
    .map(([key, value]) => `${key}=${value}`)
    .toSorted();

function flagsOf(build: ComposeBuild, where: string): readonly string[] {
  const shm = build.shm_size && String(parseBytes(build.shm_size, `${where}.shm_size`));
  const ulimits = Object.entries(build.ulimits ?? {}).map(([name, limit]) =>
    typeof limit === 'number' ? `${name}=${limit}` : `${name}=${limit.soft}:${limit.hard}`,
  );
  // Before version 25 docker takes neither `NAME=ADDRESS` nor brackets.
  const hosts = build.extra_hosts?.map((one) => one.replace('=', ':').replaceAll(/[[\]]/g, ''));
  return [
    ...flag('build-arg', pairsOf(build.args)),
    ...flag('label', pairsOf(build.labels)),
    ...flag('target', [build.target]),
    ...flag('network', [build.network]),
    ...flag('add-host', hosts),
    ...flag('shm-size', [shm]),
    ...flag('ulimit', ulimits),
    ...flag('cache-from', build.cache_from),
    ...flag('cache-to', build.cache_to),
    ...flag('no-cache-filter', build.no_cache_filter),
    ...flag('allow', build.entitlements),
    ...(build.privileged ? ['--allow=security.insecure'] : []),
    ...(build.no_cache ? ['--no-cache'] : []),
    ...(build.pull ? ['--pull'] : []),
  ];
}

function secretsOf(
  { secrets = [] }: ComposeBuild,
  where: string,
  file: ComposeFile,
  { warn }: ConvertContext,
): readonly BuildSecret[] {
  return secrets.map((reference, index) => {
    const at = `${where}.secrets[${index}]`;
    const { source, target, ...owner } =
      typeof reference === 'string' ? { source: reference, target: undefined } : reference;
    if (!Object.hasOwn(file.secrets, source))
      throw specError(at, `no secret '${source}' is defined: add it to the top-level 'secrets'`);
    const definition = file.secrets[source] ?? null;
    if (definition?.external)
      throw specError(at, "a build cannot read the swarm's secrets: use file or environment");
    for (const key of Object.keys(owner))
      warn(
        `${at}.${key} is ignored: set it in the Dockerfile's RUN --mount`,
        'ignored_like_docker',
      );
    const defined = `secrets.${source}`;
    return { id: target ?? source, where: defined, source: sourceOf(definition, defined) };
  });
}

/** Returns `linux/arm64` for `arm64`, as docker does. */
export function readPlatform(text: string): string {
  const platform = text.trim().toLowerCase();
  return /\/|^(linux|windows|darwin)$/.test(platform) ? platform : `linux/${platform}`;
}

function platformsOf(name: string, { platform }: ComposeService, build: ComposeBuild) {
  const [key, given] = platform ? ['platform', [platform]] : ['build.platforms', build.platforms];
  // The name of the system alone allows every architecture.
  const all = (given ?? [])
    .map((one) => readPlatform(String(one)))
    .filter((one) => one !== 'linux');
  const usable = all.filter((one) => PLATFORM.test(one));
  if (usable.length > 0 || all.length === 0) return usable;
  throw specError(
    `services.${name}.${key}`,
    `no node can run '${all[0]}': use for example linux/amd64 or linux/arm64`,
  );
}
