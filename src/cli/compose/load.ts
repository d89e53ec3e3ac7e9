import { homedir } from 'node:os';
import { basename, dirname, resolve } from 'node:path';
import { stringify } from 'yaml';
import { Budget } from './budget.ts';
import { isBuilt, readBuild } from './build.ts';
import { convertStack, type Stack } from './convert.ts';
import { readEnvironment, readLabels } from './env-file.ts';
import { assertCompleteImages, type IncompleteImage } from './image-variables.ts';
import { escapeDollars, metered, type Variables, type Warn } from './interpolate.ts';
import { type Locator, located } from './locations.ts';
import { type ComposeFile, type ComposeService, checkCompose } from './model.ts';
import { Project } from './project.ts';
import { readProjectVariables, type VariableSources } from './project-variables.ts';
import { nameOfFile } from './yaml-file.ts';

const PROJECT_VARIABLE = 'COMPOSE_PROJECT_NAME';
const WARNINGS_MAX = 1_000;

export interface LoadOptions extends VariableSources {
  /** `-` is standard input. Later files override earlier ones. */
  readonly paths: readonly string[];
  /** Without `-c`: the working directory, whose `.env` takes precedence over the one next to the first file. */
  readonly discoveredFrom?: string | undefined;
  readonly profiles?: readonly string[] | undefined;
  readonly skipInterpolation?: boolean | undefined;
  /** Services that have both `image` and `build` are built too. */
  readonly buildsAll?: boolean | undefined;
  /** Name of the stack, if it is known: the default of `COMPOSE_PROJECT_NAME`. */
  readonly stack?: string | undefined;
  readonly warn: Warn;
}

/** A compose file after include, extends, merging, interpolation and validation, with env files in `environment`. */
export interface LoadedCompose {
  readonly file: ComposeFile;
  /** Base of relative paths. */
  readonly folder: string;
  /** The variables of a secret or config, by its path in the file: an included file has its own. */
  readonly variablesOf: (where: string) => Variables;
  readonly locations: readonly Locator[];
  readonly buildsAll: boolean;
  readonly incompleteImages: readonly IncompleteImage[];
}

/** @throws CliError CLI_SPEC with file, line and path of the invalid key. */
export function loadCompose(options: LoadOptions): LoadedCompose {
  const { paths, discoveredFrom, skipInterpolation = false, buildsAll = false } = options;
  const [first = '-'] = paths;
  const folder = first === '-' ? process.cwd() : dirname(resolve(first));
  const warn = withoutRepeats(options.warn);
  const reading = { budget: new Budget(), warn };
  const given = readProjectVariables([discoveredFrom ?? folder, folder], options, reading);
  let projectName = options.stack;
  const variables: Variables = (name) => {
    if (name !== PROJECT_VARIABLE || given(name)) return given(name);
    if (projectName === undefined) {
      projectName = normalProjectName(project.declaredName(paths, given) || basename(folder));
      warn(
        `${name} is '${projectName}' here, but a deployment uses the stack's name: set it to that name`,
      );
    }
    return projectName;
  };
  const incompleteImages: IncompleteImage[] = [];
  const project: Project = new Project({
    ...reading,
    folder,
    variables,
    skipInterpolation,
    incompleteImages,
  });
  const { tree, locations } = project.load(paths);
  return located(locations, () => {
    const checked = withProfiles(checkCompose(tree), options.profiles ?? profilesOf(variables));
    const services = Object.entries(checked.services).map(([name, service]) => {
      if (skipInterpolation) return [name, service] as const;
      const where = `services.${name}`;
      const environment = readEnvironment(service, where, project.variablesOf(where), reading);
      const labels = readLabels(service, where, reading);
      const { env_file: _, label_file: __, ...rest } = service;
      const ofBuild = metered(project.variablesOf(where), reading.budget, where);
      const built = isBuilt(service, buildsAll) && {
        build: readBuild(service.build, `${where}.build`, ofBuild),
      };
      return [name, { ...rest, ...built, environment, labels }] as const;
    });
    const file = { ...checked, services: Object.fromEntries(services) };
    const variablesOf = (where: string) => project.variablesOf(where);
    new Budget().spendOn(nameOfFile(first), file);
    return { file, folder, variablesOf, locations, buildsAll, incompleteImages };
  });
}

/** Returns the file as if these services had `pull_policy: build`. */
export function withBuilds(loaded: LoadedCompose, names: readonly string[]): LoadedCompose {
  const services = { ...loaded.file.services };
  const budget = new Budget();
  for (const name of names) {
    const where = `services.${name}`;
    const variables = metered(loaded.variablesOf(where), budget, where);
    const read = () => readBuild(services[name]?.build, `${where}.build`, variables);
    const build = located(loaded.locations, read);
    services[name] = { ...services[name], build, pull_policy: 'build' } as ComposeService;
  }
  return { ...loaded, file: { ...loaded.file, services } };
}

/** Spells the name of a project as docker compose does. */
const normalProjectName = (name: string) =>
  name
    .toLowerCase()
    .replaceAll(/[^a-z0-9_-]/g, '')
    .replace(/^[_-]+/, '');

/** Passes each warning on once, up to a limit. */
export function withoutRepeats(warn: Warn): Warn {
  const shown = new Set<string>();
  return (message, unset) => {
    if (shown.size > WARNINGS_MAX || shown.has(message)) return;
    shown.add(message);
    warn(shown.size > WARNINGS_MAX ? 'further warnings are not shown' : message, unset);
  };
}

/** Converts the file to requests for Docker's API. @param stack Name of the stack. */
export function toStack(loaded: LoadedCompose, stack: string, warn: Warn): Stack {
  const { file, folder, locations, buildsAll } = loaded;
  const context = { stack, folder, buildsAll, home: homedir(), warn: withoutRepeats(warn) };
  return located(locations, () => {
    assertCompleteImages(file, loaded.incompleteImages);
    return convertStack(file, context);
  });
}

/** YAML that gives the same stack when it is loaded. */
export function formatCompose(file: ComposeFile, isInterpolated: boolean): string {
  const json = JSON.stringify(file, (_key, value) =>
    isInterpolated && typeof value === 'string' ? escapeDollars(value) : value,
  );
  return stringify(JSON.parse(json), { compat: 'yaml-1.1', blockQuote: false, lineWidth: 0 });
}

const profilesOf = (variables: Variables) =>
  variables('COMPOSE_PROFILES')
    ?.split(',')
    .flatMap((one) => one.trim() || []) ?? [];

/** Drops services whose profiles are not active. */
function withProfiles(file: ComposeFile, names: readonly string[]): ComposeFile {
  const active = new Set(names);
  const services = Object.entries(file.services)
    .filter(
      ([, { profiles = [] }]) =>
        profiles.length === 0 || active.has('*') || profiles.some((one) => active.has(one)),
    )
    .map(([name, { profiles: _, ...service }]) => [name, service] as const);
  return { ...file, services: Object.fromEntries(services) };
}
