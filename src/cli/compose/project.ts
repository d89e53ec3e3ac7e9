import { dirname } from 'node:path';
import { specError } from '../error.ts';
import { absolute, layersOf, type Overlay } from './absolute-paths.ts';
import { withDefaultContexts } from './build-paths.ts';
import { type EnvFileReading, readVariables } from './env-file.ts';
import { type IncompleteImage, listIncompleteImages } from './image-variables.ts';
import { interpolate, interpolateTree, metered, type Variables } from './interpolate.ts';
import { type Locator, located } from './locations.ts';
import { isTree, type Layer, mergeLayers, replacedBelow, type Tree } from './merge.ts';
import { checkIncludes } from './model.ts';
import { resolveIn } from './read-text.ts';
import { assertNoRepeats } from './repeats.ts';
import { assertAllSet } from './unset.ts';
import { nameOfFile, readYamlFile } from './yaml-file.ts';

/** Nesting of `include` and `extends`. */
const DEPTH_MAX = 32;

interface ProjectOptions extends EnvFileReading {
  /** Base of relative paths. */
  readonly folder: string;
  readonly variables: Variables;
  readonly skipInterpolation: boolean;
  readonly overlay: Overlay;
  /** Collects them from all files, also those of included projects. */
  readonly incompleteImages: IncompleteImage[];
}

/** Compose files that share a folder and variables. Each entry of `include` is a project of its own. */
export class Project {
  readonly #options: ProjectOptions;
  readonly #depth: number;
  /** Caches each file by its path, without interpolation, because standard input can be read only once. */
  readonly #parsed = new Map<string, Layer>();
  /** Caches each file by its path and base folder, interpolated and with absolute paths. */
  readonly #files = new Map<string, Layer>();
  /** The key is the path of an included service, secret or config, such as `secrets.token`. */
  readonly #included = new Map<string, Project>();

  constructor(options: ProjectOptions, depth = 0) {
    this.#options = options;
    this.#depth = depth;
  }

  /** Merges the files, with `include` and `extends` resolved and absolute paths. @throws CliError CLI_SPEC */
  load(paths: readonly string[]): Layer {
    const layers = paths.flatMap((path) => this.#layers(path));
    const merged = mergeLayers(layers, this.#options.budget, nameOfFile(paths[0] ?? '-'));
    return { ...merged, tree: withDefaultContexts(merged.tree, this.#options.folder) };
  }

  /** The top-level `name` of the last file that has one. */
  declaredName(paths: readonly string[], variables: Variables): string | undefined {
    const { budget } = this.#options;
    const name = paths.map((path) => this.#parse(path).tree['name']).findLast(Boolean);
    if (typeof name !== 'string') return undefined;
    const value = interpolate(name, metered(variables, budget, 'name'), 'name');
    assertAllSet(value, 'name');
    return value;
  }

  /** Variables of the project that defines a service, secret or config. @param where Such as `secrets.token`. */
  variablesOf(where: string): Variables {
    return this.#included.get(where)?.variablesOf(where) ?? this.#options.variables;
  }

  #layers(path: string): readonly Layer[] {
    const { folder, budget } = this.#options;
    // A file that is named again is not parsed again, but it is merged again.
    budget.spendOn(nameOfFile(path), this.#parsed.get(path)?.tree);
    const file = this.#read(path, folder);
    const { include, ...own } = file.tree;
    return located(file.locations, () => {
      const services = Object.entries(servicesOf(file)).map(([name, service]) =>
        isTree(service) && service['extends'] !== undefined
          ? ([name, this.#extended(path, folder, name, [])] as const)
          : ([name, { tree: service, locations: [] }] as const),
      );
      const extended = Object.fromEntries(services.map(([name, { tree }]) => [name, tree]));
      const tree = isTree(own['services']) ? { ...own, services: extended } : own;
      const inherited = services.flatMap(([name, { locations }]) =>
        locations.map((locate) => within(`services.${name}`, locate)),
      );
      const locations = [...inherited, ...file.locations];
      return [...this.#includes(include), { ...file, tree, locations }];
    });
  }

  #parse(path: string): Layer {
    // An override is often commented out. Empty standard input more likely means that a generator has failed.
    const mayBeEmpty = this.#parsed.size > 0 && path !== '-';
    return this.#parsed.getOrInsertComputed(path, () =>
      readYamlFile(path, this.#options, 'services', mayBeEmpty),
    );
  }

  #read(path: string, folder: string): Layer {
    return this.#files.getOrInsertComputed(`${path}\0${folder}`, () => {
      const { budget, overlay, skipInterpolation } = this.#options;
      const name = nameOfFile(path);
      const variables = metered(this.#options.variables, budget, name);
      const raw = this.#parse(path);
      const tree = skipInterpolation
        ? raw.tree
        : located(raw.locations, () => interpolateTree(raw.tree, variables) as Tree);
      located(raw.locations, () => assertNoRepeats(tree));
      if (!skipInterpolation)
        for (const one of listIncompleteImages(
          servicesOf(raw),
          servicesOf({ ...raw, tree }),
          variables,
        ))
          this.#options.incompleteImages.push(one);
      const resolvePath = (relative: string) => budget.spendOn(name, resolveIn(folder, relative));
      return { ...raw, tree: absolute(tree, resolvePath, overlay) };
    });
  }

  #includes(include: unknown): readonly Layer[] {
    const { folder: base, variables: outer, budget, overlay } = this.#options;
    const toAbsolute = (path: string) => budget.spendOn('include', resolveIn(base, path));
    assertAllSet(include, 'include');
    return checkIncludes(include).map((entry) => {
      if (this.#depth >= DEPTH_MAX)
        throw specError('include', `include is nested more than ${DEPTH_MAX} levels deep`);
      const files = entry.path.map(toAbsolute).map((path) => overlay(path) ?? path);
      const folder = toAbsolute(entry.project_directory ?? dirname(entry.path[0] ?? ''));
      const variables = readVariables(
        folder,
        entry.env_file?.map(toAbsolute).flatMap((path) => layersOf(path, overlay)),
        outer,
        this.#options,
      );
      const project = new Project({ ...this.#options, folder, variables }, this.#depth + 1);
      const layer = project.load(files);
      const names = ['services', 'secrets', 'configs'].flatMap((kind) => {
        const section = layer.tree[kind];
        return Object.keys(isTree(section) ? section : {}).map((name) => `${kind}.${name}`);
      });
      budget.spend('include', names.length + layer.locations.length, 0);
      for (const name of names) this.#included.set(name, project);
      return layer;
    });
  }

  /** A service merged into those that it extends. Its locators take paths below the service, such as `.ports[0]`. */
  #extended(path: string, folder: string, name: string, trail: readonly string[]): Layer {
    const { budget, overlay } = this.#options;
    const file = this.#read(path, folder);
    const service = servicesOf(file)[name];
    const { extends: base, ...tree } = isTree(service) ? service : {};
    const own: Layer = {
      tree,
      replaced: replacedBelow(replacedBelow(file.replaced, 'services'), name),
      locations: file.locations.map((locate) => (below) => locate(`services.${name}${below}`)),
    };
    if (base === undefined) return own;
    return located(file.locations, () => {
      const where = `services.${name}.extends`;
      const here = `${name} in ${nameOfFile(path)}`;
      if (trail.includes(here))
        throw specError(where, `circular reference: ${[...trail, here].join(' -> ')}`);
      if (trail.length > DEPTH_MAX)
        throw specError(where, `extends is nested more than ${DEPTH_MAX} levels deep`);
      budget.spendOn(where, base);
      assertAllSet(base, where);
      const [given, other] = isTree(base) ? [base['file'], base['service']] : [undefined, base];
      if (typeof other !== 'string')
        throw specError(where, 'the service to extend is missing: add service: NAME');
      const isOtherFile = typeof given === 'string' && given !== '';
      const named = isOtherFile ? resolveIn(folder, given) : undefined;
      const otherPath = named === undefined ? path : (overlay(named) ?? named);
      const otherFolder = named === undefined ? folder : dirname(named);
      if (!Object.hasOwn(servicesOf(this.#read(otherPath, otherFolder)), other))
        throw specError(where, `no service '${other}' is defined in ${nameOfFile(otherPath)}`);
      const inherited = this.#extended(otherPath, otherFolder, other, [...trail, here]);
      budget.spendOn(where, inherited.tree);
      return mergeLayers([inherited, own], budget, where);
    });
  }
}

function servicesOf({ tree }: Layer): Tree {
  return isTree(tree['services']) ? tree['services'] : {};
}

/** Makes a locator of paths below `prefix` take whole paths. */
function within(prefix: string, locate: Locator): Locator {
  return (path) => (path.startsWith(`${prefix}.`) ? locate(path.slice(prefix.length)) : undefined);
}
