import { cleanPath } from '../../base/paths.ts';
import { splitPair } from '../../base/split-pair.ts';
import type { Budget } from './budget.ts';
import type { Locator } from './locations.ts';

/** A YAML mapping. */
export type Tree = { readonly [key: string]: unknown };

/** `true` for each key that is tagged `!override` or `!reset`: its values in earlier layers are discarded. */
export type Replaced = ReadonlyMap<string, Replaced | true>;

/** A compose file or a service, or the result of merging several. */
export interface Layer {
  readonly tree: Tree;
  readonly replaced: Replaced;
  readonly locations: readonly Locator[];
}

export const NONE_REPLACED: Replaced = new Map();

/** Lists that are concatenated; all others are replaced. */
const CONCATENATED = new Set([
  'ports',
  'expose',
  'external_links',
  'dns',
  'dns_search',
  'dns_opt',
  'tmpfs',
  'secrets',
  'configs',
  'volumes',
  'devices',
  'cap_add',
  'cap_drop',
  'group_add',
  'extra_hosts',
  'security_opt',
  'profiles',
  'constraints',
  'preferences',
  'generic_resources',
  'aliases',
  'env_file',
  'label_file',
  'cache_from',
  'cache_to',
  'entitlements',
  'platforms',
  'tags',
]);
/** Mappings that may be written as lists; merged by key. */
export const MAPPINGS: ReadonlySet<string> = new Set([
  'environment',
  'labels',
  'sysctls',
  'annotations',
  'networks',
  'depends_on',
  'driver_opts',
  'options',
  'args',
  'additional_contexts',
  'ssh',
]);
const KEPT_IF_EMPTY = new Set(['deploy.mode', 'limits.cpus', 'reservations.cpus']);

export const isTree = (value: unknown): value is Tree =>
  typeof value === 'object' && value !== null && !Array.isArray(value);

/** The entries of a mapping; anything else has none. */
export const entriesOf = (value: unknown): [string, unknown][] =>
  isTree(value) ? Object.entries(value) : [];

/** `String` would throw for a mapping with the key `toString`. */
const textOf = (value: unknown) =>
  typeof value === 'string' ? value : JSON.stringify(value ?? null);

export function asMapping(value: unknown): unknown {
  if (!Array.isArray(value)) return value;
  return Object.fromEntries(value.map((one) => splitPair(textOf(one), null)));
}

/** Converts the short form of a mapping; in that of `depends_on` the condition is `service_started`. */
function asNamed(key: string, value: unknown): unknown {
  if (!Array.isArray(value)) return value;
  if (key === 'depends_on')
    return Object.fromEntries(value.map((one) => [textOf(one), { condition: 'service_started' }]));
  return asMapping(value);
}

const asLongBuild = (build: unknown) => (typeof build === 'string' ? { context: build } : build);

/** The same text for all spellings of a mount's target, such as `/v` and `/v/`. */
export const mountPointOf = (target: string): string =>
  cleanPath(target).slice(target.startsWith('/') ? 0 : 1);

/** Key of a list element: a later element replaces an earlier one with the same key. */
function identityOf(key: string, value: unknown): string {
  if (key === 'volumes') {
    if (isTree(value)) return mountPointOf(textOf(value['target']));
    const parts = textOf(value).split(':');
    return mountPointOf(parts[1] ?? parts[0] ?? '');
  }
  if (key === 'secrets' || key === 'configs')
    return textOf(isTree(value) ? value['target'] || value['source'] : value);
  return JSON.stringify(value);
}

/**
 * An empty string in an override resets a key in Compose, whereas `docker stack deploy` keeps the earlier value. Shoal
 * follows Compose, except for the swarm's mode and CPUs, and for an image that no `build` can replace.
 */
function isResetByEmpty(parent: string, key: string, build: unknown): boolean {
  if (key === 'image') return MAPPINGS.has(parent) || build !== undefined;
  return !KEPT_IF_EMPTY.has(`${parent}.${key}`);
}

export function replacedBelow(replaced: Replaced, key: string): Replaced {
  const below = replaced.get(key);
  return typeof below === 'object' ? below : NONE_REPLACED;
}

/** Merges each layer into those before it: a later file into an earlier one, or a service into the one it extends. */
export function mergeLayers(layers: readonly Layer[], budget: Budget, where: string): Layer {
  function merge(before: unknown, after: unknown, key: string, replaced: Replaced): unknown {
    // A bare `data:` names a volume or network again; it does not discard the definition.
    if (after === undefined || (after === null && isTree(before))) return before;
    if (before === undefined || before === null || after === null) return after;
    if (key === 'build' && isTree(before) !== isTree(after))
      return mergeMaps(asLongBuild(before), asLongBuild(after), replaced);
    if (MAPPINGS.has(key))
      return mergeMaps(asNamed(key, before), asNamed(key, after), replaced, key);
    if (CONCATENATED.has(key) && (Array.isArray(before) || Array.isArray(after))) {
      const all = [budget.spendOn(where, before), after].flat();
      return [...new Map(all.map((one) => [identityOf(key, one), one])).values()];
    }
    return mergeMaps(before, after, replaced, key);
  }

  function mergeMaps(before: unknown, after: unknown, replaced: Replaced, parent = ''): unknown {
    if (!isTree(before) || !isTree(after)) return after;
    const merged = new Map(Object.entries(before).filter(([key]) => replaced.get(key) !== true));
    budget.spend(where, merged.size, 0);
    for (const [key, value] of Object.entries(after))
      if (value !== '' || isResetByEmpty(parent, key, before['build'] ?? after['build']))
        merged.set(key, merge(merged.get(key), value, key, replacedBelow(replaced, key)));
    return Object.fromEntries(merged);
  }

  return {
    tree: layers.reduce((all, { tree, replaced }) => mergeMaps(all, tree, replaced) as Tree, {}),
    replaced: NONE_REPLACED,
    locations: layers.flatMap(({ locations }) => locations),
  };
}
