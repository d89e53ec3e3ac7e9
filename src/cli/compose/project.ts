import { dirname, resolve } from 'node:path';
import { specError } from '../error.js';
import { readVariables } from './env-file.js';
import { interpolateTree, type Variables } from './interpolate.js';
import { located } from './locations.js';
import { EMPTY_LAYER, isTree, type Layer, mergeLayers, type Tree } from './merge.js';
import { checkIncludes } from './model.js';
import { nameOfFile, readYamlFile } from './yaml-file.js';

/** Nesting of `include` and `extends`. */
const DEPTH_MAX = 32;

interface ProjectOptions {
  /** Base of relative paths. */
  readonly folder: string;
  readonly variables: Variables;
  readonly skipInterpolation: boolean;
  readonly warn: (message: string) => void;
}

/** Compose files that share a folder and variables. Each entry of `include` is a project of its own. */
export class Project {
  readonly #options: ProjectOptions;
  readonly #depth: number;
  readonly #files = new Map<string, Layer>();
  /** By the name of an included service. */
  readonly #included = new Map<string, Project>();

  constructor(options: ProjectOptions, depth = 0) {
    this.#options = options;
    this.#depth = depth;
  }

  /** Merges the files, with `include` and `extends` resolved and absolute paths. @throws CliError CLI_SPEC */
  load(paths: readonly string[]): Layer {
    return paths.flatMap((path) => this.#layers(path)).reduce(mergeLayers, EMPTY_LAYER);
  }

  /** Variables of the project that defines the service. */
  variablesOf(service: string): Variables {
    return this.#included.get(service)?.variablesOf(service) ?? this.#options.variables;
  }

  #layers(path: string): readonly Layer[] {
    const { folder } = this.#options;
    const file = this.#read(path);
    const { include, ...own } = absolute(file.tree, folder);
    return located(file.locations, () => {
      const extending = Object.entries(servicesOf(file))
        .filter(([, service]) => isTree(service) && service['extends'] !== undefined)
        .map(([name]) => this.#inherited(path, folder, name, []));
      const extended = [...extending, { ...file, tree: own }].reduce(mergeLayers);
      return [...this.#includes(include), extended];
    });
  }

  #read(path: string): Layer {
    const known = this.#files.get(path);
    if (known !== undefined) return known;
    const { variables, warn, skipInterpolation } = this.#options;
    const raw = readYamlFile(path, warn);
    const tree = skipInterpolation
      ? raw.tree
      : located(raw.locations, () => interpolateTree(raw.tree, variables, warn) as Tree);
    const file = { ...raw, tree };
    this.#files.set(path, file);
    return file;
  }

  #includes(include: unknown): readonly Layer[] {
    const { folder: base, variables: outer, warn } = this.#options;
    const toAbsolute = (path: string) => resolve(base, path);
    return checkIncludes(include).map((entry) => {
      if (this.#depth >= DEPTH_MAX)
        throw specError('include', `include is nested more than ${DEPTH_MAX} levels deep`);
      const folder = toAbsolute(entry.project_directory ?? dirname(entry.path[0] ?? ''));
      const variables = readVariables(folder, entry.env_file?.map(toAbsolute), outer, warn);
      const project = new Project({ ...this.#options, folder, variables }, this.#depth + 1);
      const layer = project.load(entry.path.map(toAbsolute));
      for (const name of Object.keys(servicesOf(layer))) this.#included.set(name, project);
      return { ...layer, replaced: [] };
    });
  }

  /** What a service gets from those that it extends, as a layer that defines only this service. */
  #inherited(path: string, folder: string, name: string, trail: readonly string[]): Layer {
    const file = this.#read(path);
    const service = servicesOf(file)[name];
    const base = isTree(service) ? service['extends'] : undefined;
    if (base === undefined) return EMPTY_LAYER;
    return located(file.locations, () => {
      const where = `services.${name}.extends`;
      const here = `${name} in ${nameOfFile(path)}`;
      if (trail.includes(here) || trail.length > DEPTH_MAX)
        throw specError(where, `circular reference: ${[...trail, here].join(' -> ')}`);
      const [given, other] = isTree(base) ? [base['file'], base['service']] : [undefined, base];
      if (typeof other !== 'string')
        throw specError(where, 'the service is missing: add service: NAME');
      const otherPath = typeof given === 'string' ? resolve(folder, given) : path;
      const otherFolder = typeof given === 'string' ? dirname(otherPath) : folder;
      const otherFile = this.#read(otherPath);
      if (!Object.hasOwn(servicesOf(otherFile), other))
        throw specError(where, `no service '${other}' is defined in ${nameOfFile(otherPath)}`);
      const merged = mergeLayers(this.#inherited(otherPath, otherFolder, other, [...trail, here]), {
        ...otherFile,
        tree: absolute(otherFile.tree, otherFolder),
      });
      return renamedService(merged, other, name);
    });
  }
}

function servicesOf({ tree }: Layer): Tree {
  return isTree(tree['services']) ? tree['services'] : {};
}

function renamedService(layer: Layer, from: string, to: string): Layer {
  const service = servicesOf(layer)[from];
  // References to other services are not inherited.
  const { depends_on: _, links: __, ...rest } = isTree(service) ? service : {};
  const prefix = `services.${from}.`;
  return {
    tree: { services: { [to]: rest } },
    replaced: [],
    locations: layer.locations
      .filter(({ path }) => path.startsWith(prefix))
      .map(({ path, line }) => ({ path: `services.${to}.${path.slice(prefix.length)}`, line })),
  };
}

/** Makes paths absolute, relative to `folder`. */
function absolute(tree: Tree, folder: string): Tree {
  const toAbsolute = (path: unknown) =>
    typeof path === 'string' && !path.startsWith('/') && !path.startsWith('~')
      ? resolve(folder, path)
      : path;
  const absoluteBlobs = (blobs: unknown) =>
    isTree(blobs)
      ? Object.fromEntries(
          Object.entries(blobs).map(([key, blob]) => [
            key,
            isTree(blob) && blob['file'] !== undefined
              ? { ...blob, file: toAbsolute(blob['file']) }
              : blob,
          ]),
        )
      : blobs;
  const { services, secrets, configs } = tree;
  return {
    ...tree,
    ...(secrets !== undefined && { secrets: absoluteBlobs(secrets) }),
    ...(configs !== undefined && { configs: absoluteBlobs(configs) }),
    ...(isTree(services) && {
      services: Object.fromEntries(
        Object.entries(services).map(([name, service]) => [
          name,
          isTree(service) ? absoluteService(service, toAbsolute) : service,
        ]),
      ),
    }),
  };
}

function absoluteService(service: Tree, toAbsolute: (path: unknown) => unknown): Tree {
  const { volumes, env_file: env } = service;
  const absoluteVolume = (volume: unknown) => {
    if (typeof volume === 'string' && volume.startsWith('.')) {
      const [source, ...rest] = volume.split(':');
      return [toAbsolute(source), ...rest].join(':');
    }
    if (isTree(volume) && volume['type'] === 'bind')
      return { ...volume, source: toAbsolute(volume['source']) };
    return volume;
  };
  const absoluteEnvFile = (one: unknown) =>
    isTree(one) ? { ...one, path: toAbsolute(one['path']) } : toAbsolute(one);
  return {
    ...service,
    ...(Array.isArray(volumes) && { volumes: volumes.map(absoluteVolume) }),
    ...(env !== undefined && { env_file: [env].flat().map(absoluteEnvFile) }),
  };
}
