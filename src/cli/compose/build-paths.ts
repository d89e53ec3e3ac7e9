// These functions see `build` before it is checked, so they keep what they do not understand.
import { asMapping, isTree, type Tree } from './merge.ts';

/** An additional context with this prefix is the image of another service. */
export const SERVICE_PREFIX = 'service:';

/** Returns whether a context is a folder, and not a URL, a git repository or a service. */
export const isFolder = (context: string) =>
  !context.includes('://') && !/^(git@|github\.com\/|service:)/.test(context);

/** Makes the paths of a `build` absolute. That of the Dockerfile stays, because it starts at the context. */
export function absoluteBuild(build: unknown, toAbsolute: (path: unknown) => unknown): unknown {
  const absoluteContext = (one: unknown) =>
    typeof one === 'string' && isFolder(one) ? toAbsolute(one) : one;
  if (!isTree(build)) return absoluteContext(build);
  const absoluteKeys = (paths: unknown) =>
    typeof paths === 'string' && paths !== '' ? paths.split(',').map(toAbsolute).join(',') : paths;
  const { context, additional_contexts: contexts, ssh } = build;
  return {
    ...build,
    ...(context !== undefined && { context: absoluteContext(context) }),
    ...(contexts !== undefined && {
      additional_contexts: mapTree(asMapping(contexts), absoluteContext),
    }),
    ...(ssh !== undefined && { ssh: mapTree(asMapping(ssh), absoluteKeys) }),
  };
}

/** Changes each value of a mapping, and keeps anything else. */
export function mapTree(tree: unknown, change: (value: unknown) => unknown): unknown {
  if (!isTree(tree)) return tree;
  return Object.fromEntries(Object.entries(tree).map(([key, value]) => [key, change(value)]));
}

/** The default applies after merging: in an override it would replace the context of the earlier file. */
export function withDefaultContexts(tree: Tree, folder: string): Tree {
  if (!isTree(tree['services'])) return tree;
  const services = mapTree(tree['services'], (service) =>
    isTree(service) && isTree(service['build'])
      ? { ...service, build: { context: folder, ...service['build'] } }
      : service,
  );
  return { ...tree, services };
}
