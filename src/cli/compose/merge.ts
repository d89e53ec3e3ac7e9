import type { Location } from './locations.js';

/** A YAML mapping. */
export type Tree = { readonly [key: string]: unknown };

export type KeyPath = readonly (string | number)[];

/** A compose file, or the result of merging several. */
export interface Layer {
  readonly tree: Tree;
  /** Keys tagged `!override` or `!reset`: their values in earlier layers are discarded. */
  readonly replaced: readonly KeyPath[];
  readonly locations: readonly Location[];
}

export const EMPTY_LAYER: Layer = { tree: {}, replaced: [], locations: [] };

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
]);
/** Mappings that may be written as lists; merged by key. */
const MAPPINGS = new Set([
  'environment',
  'labels',
  'sysctls',
  'annotations',
  'networks',
  'depends_on',
  'driver_opts',
  'options',
]);

export const isTree = (value: unknown): value is Tree =>
  typeof value === 'object' && value !== null && !Array.isArray(value);

function asMapping(value: unknown): unknown {
  if (!Array.isArray(value)) return value;
  return Object.fromEntries(
    value.map((one) => {
      const text = String(one);
      const at = text.indexOf('=');
      return at < 0 ? [text, null] : [text.slice(0, at), text.slice(at + 1)];
    }),
  );
}

/** Converts the short form of a mapping; in that of `depends_on` the condition is `service_started`. */
function asNamed(key: string, value: unknown): unknown {
  if (!Array.isArray(value)) return value;
  if (key === 'depends_on')
    return Object.fromEntries(value.map((one) => [String(one), { condition: 'service_started' }]));
  return asMapping(value);
}

/** Key of a list element: a later element replaces an earlier one with the same key. */
function identityOf(key: string, value: unknown): string {
  if (key === 'volumes') {
    if (isTree(value)) return String(value['target']);
    const parts = String(value).split(':');
    return parts.length === 1 ? (parts[0] ?? '') : (parts[1] ?? '');
  }
  if (key === 'secrets' || key === 'configs')
    return String(isTree(value) ? (value['target'] ?? value['source']) : value);
  return JSON.stringify(value);
}

/** Merges `after` into `before`: a later file into an earlier one, or a service into the one it extends. */
export function mergeLayers(before: Layer, after: Layer): Layer {
  return {
    tree: mergeTrees(withoutKeys(before.tree, after.replaced), after.tree) as Tree,
    replaced: after.replaced,
    locations: [...before.locations, ...after.locations],
  };
}

export function withoutKeys(tree: Tree, paths: readonly KeyPath[]): Tree {
  return paths.reduce(withoutKey, tree);
}

function withoutKey(tree: Tree, [first = '', ...rest]: KeyPath): Tree {
  const key = String(first);
  const { [key]: value, ...others } = tree;
  if (rest.length === 0) return others;
  const inner = MAPPINGS.has(key) ? asNamed(key, value) : value;
  return isTree(inner) ? { ...tree, [key]: withoutKey(inner, rest) } : tree;
}

function mergeTrees(before: unknown, after: unknown, key = ''): unknown {
  // A bare `data:` names a volume or network again; it does not discard the definition.
  if (after === undefined || (after === null && isTree(before))) return before;
  if (before === undefined || before === null || after === null) return after;
  if (MAPPINGS.has(key)) return mergeMaps(asNamed(key, before), asNamed(key, after));
  if (CONCATENATED.has(key) && (Array.isArray(before) || Array.isArray(after))) {
    const all = new Map<string, unknown>();
    for (const one of [before, after].flat()) all.set(identityOf(key, one), one);
    return [...all.values()];
  }
  return mergeMaps(before, after);
}

function mergeMaps(before: unknown, after: unknown): unknown {
  if (!isTree(before) || !isTree(after)) return after;
  const merged: Record<string, unknown> = { ...before };
  for (const [key, value] of Object.entries(after))
    merged[key] = mergeTrees(before[key], value, key);
  return merged;
}
