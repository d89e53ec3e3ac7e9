import { homedir } from 'node:os';
import { dirname, resolve } from 'node:path';
import { stringify } from 'yaml';
import { convertStack, type Stack } from './convert.js';
import { readEnvironment, readVariables } from './env-file.js';
import { escapeDollars, type Variables } from './interpolate.js';
import { type Location, located } from './locations.js';
import { type ComposeFile, checkCompose, ignoredKeys } from './model.js';
import { Project } from './project.js';

export interface LoadOptions {
  /** `-` is standard input. Later files override earlier ones. */
  readonly paths: readonly string[];
  /** Default: `.env` next to the first file. */
  readonly envFiles?: readonly string[];
  readonly profiles?: readonly string[];
  readonly skipInterpolation?: boolean;
  readonly env: NodeJS.ProcessEnv;
  readonly warn: (message: string) => void;
}

/** A compose file after include, extends, merging, interpolation and validation, with env files in `environment`. */
export interface LoadedCompose {
  readonly file: ComposeFile;
  /** Base of relative paths. */
  readonly folder: string;
  readonly variables: Variables;
  readonly locations: readonly Location[];
}

/** @throws CliError CLI_SPEC with file, line and path of the invalid key. */
export function loadCompose(options: LoadOptions): LoadedCompose {
  const { paths, env, envFiles, skipInterpolation = false } = options;
  const [first = '-'] = paths;
  const folder = first === '-' ? process.cwd() : dirname(resolve(first));
  const warned = new Set<string>();
  const warn = (message: string) => {
    if (!warned.has(message)) options.warn(message);
    warned.add(message);
  };
  const fromShell: Variables = (name) => (Object.hasOwn(env, name) ? env[name] : undefined);
  const variables = readVariables(folder, envFiles, fromShell, warn);
  const project = new Project({ folder, variables, skipInterpolation, warn });
  const { tree, locations } = project.load(paths);
  return located(locations, () => {
    const file = withProfiles(checkCompose(tree), options.profiles ?? profilesOf(variables));
    const services = Object.entries(file.services).map(([name, { extends: _, ...service }]) => {
      const where = `services.${name}`;
      for (const [key, instead] of ignoredKeys(service))
        warn(`${where}.${key} is ignored: ${instead}`);
      if (skipInterpolation) return [name, service] as const;
      const environment = readEnvironment(service, where, project.variablesOf(name), warn);
      return [name, { ...service, environment, env_file: undefined }] as const;
    });
    return {
      file: { ...file, services: Object.fromEntries(services) },
      folder,
      variables,
      locations,
    };
  });
}

/** Converts the file to requests for Docker's API. @param stack Name of the stack. */
export function toStack(loaded: LoadedCompose, stack: string, warn: (m: string) => void): Stack {
  const { file, folder, locations } = loaded;
  return located(locations, () => convertStack(file, { stack, folder, home: homedir(), warn }));
}

/** YAML that gives the same stack when it is loaded. */
export function formatCompose(file: ComposeFile, isInterpolated: boolean): string {
  const json = JSON.stringify(file, (_key, value) =>
    isInterpolated && typeof value === 'string' ? escapeDollars(value) : value,
  );
  return stringify(JSON.parse(json), { compat: 'yaml-1.1', blockQuote: false, lineWidth: 0 });
}

function profilesOf(variables: Variables): readonly string[] {
  return (variables('COMPOSE_PROFILES') ?? '').split(',').filter((one) => one !== '');
}

/** Drops services whose profiles are not active. */
function withProfiles(file: ComposeFile, active: readonly string[]): ComposeFile {
  const services = Object.entries(file.services)
    .filter(
      ([, { profiles = [] }]) =>
        profiles.length === 0 ||
        active.includes('*') ||
        profiles.some((one) => active.includes(one)),
    )
    .map(([name, { profiles: _, ...service }]) => [name, service] as const);
  return { ...file, services: Object.fromEntries(services) };
}
