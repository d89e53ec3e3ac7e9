/** Selects the parts of a merged file that a deployment uses. The file may be unchecked, so any key can have any type. */
import { isBuilt } from './build.ts';
import { mapTree } from './build-paths.ts';
import { BUILD_KEYS, IGNORED_KEYS } from './ignored-keys.ts';
import { asMapping, entriesOf, isTree, type Tree } from './merge.ts';
import type { ComposeService } from './model.ts';
import { hasUnset } from './unset.ts';

const DEFINITIONS = ['networks', 'volumes', 'secrets', 'configs'] as const;
type Kind = (typeof DEFINITIONS)[number];
/** These decide a hostname's port, and whether the service is built. */
const ALWAYS_READ = ['expose', 'pull_policy'];

export function isEnabled(service: unknown, active: ReadonlySet<string>): boolean {
  const profiles = isTree(service) ? service['profiles'] : undefined;
  if (!Array.isArray(profiles) || profiles.length === 0 || hasUnset(profiles)) return true;
  return active.has('*') || profiles.some((one) => active.has(String(one)));
}

/** The keys of the top-level definitions that a service refers to. */
function listReferences(service: unknown, kind: Kind): readonly unknown[] {
  if (!isTree(service)) return [];
  if (kind === 'networks') {
    const names = entriesOf(asMapping(service[kind])).map(([name]) => name);
    return names.length > 0 ? names : ['default'];
  }
  const { build } = service;
  return [service[kind], isTree(build) ? build[kind] : []]
    .flat()
    .map((one) => (isTree(one) ? one['source'] : typeof one === 'string' && one.split(':')[0]));
}

/** Drops the services and definitions that lack a variable and would not be deployed. The others remain to be checked. */
export function withoutUnneeded(tree: Tree, active: ReadonlySet<string>): Tree {
  const services = entriesOf(tree['services']);
  const [all, enabled] = [services, services.filter(([, one]) => isEnabled(one, active))];
  const keep = (section: string, isNeeded: (key: string, value: unknown) => boolean) =>
    isTree(tree[section]) && {
      [section]: Object.fromEntries(
        entriesOf(tree[section]).filter(([key, one]) => isNeeded(key, one) || !hasUnset(one)),
      ),
    };
  const definitions = DEFINITIONS.map((kind) => {
    const [named, used] = [all, enabled].map(
      (some) => new Set(some.flatMap(([, one]) => listReferences(one, kind))),
    );
    // A stack also creates the secrets and configs that none of its services names.
    const isBlob = kind === 'secrets' || kind === 'configs';
    return keep(kind, (key) => used!.has(key) || (isBlob && !named!.has(key)));
  });
  const kept = keep('services', (_key, one) => isEnabled(one, active));
  return Object.assign({ ...tree }, kept, ...definitions);
}

/** Returns the file without the keys that a deployment ignores. */
export function withoutIgnored(tree: Tree, buildsAll: boolean): Tree {
  const services = mapTree(tree['services'], (service) => {
    if (!isTree(service)) return service;
    const read = isBuilt(service as ComposeService, buildsAll) ? BUILD_KEYS : [];
    const isRead = (key: string) =>
      !IGNORED_KEYS.includes(key) || ALWAYS_READ.includes(key) || read.includes(key);
    return Object.fromEntries(Object.entries(service).filter(([key]) => isRead(key)));
  });
  return { services, ...Object.fromEntries(DEFINITIONS.map((kind) => [kind, tree[kind]])) };
}

/** Drops the `x-` keys of each service and definition. Further down, such a key may be a label or a variable. */
export function withoutExtensions(sections: Tree): unknown {
  const isOwn = ([key]: readonly [string, unknown]) => !key.startsWith('x-');
  return mapTree(sections, (section) =>
    mapTree(section, (one) =>
      isTree(one) ? Object.fromEntries(Object.entries(one).filter(isOwn)) : one,
    ),
  );
}
