import { BUILT_HOST } from '../../../model/images.ts';
import { compareApiVersions } from '../../core/version.ts';
import { apiNotFound, notSupported } from '../../wire/errors.ts';
import { json, type Method, type Reply, type Route, type ServedRoute } from '../call.ts';

const VERBS: readonly Method[] = ['POST', 'PUT', 'DELETE', 'GET', 'HEAD'];
const LEGACY_USAGE = { LayersSize: 0, Images: [], Containers: [], Volumes: [], BuildCache: [] };
const USAGE = { ImageUsage: {}, ContainerUsage: {}, VolumeUsage: {}, BuildCacheUsage: {} };

/** API 1.52 has the fields of both formats. */
const usageOf = (version: string) => ({
  ...(compareApiVersions(version, '1.53') < 0 && LEGACY_USAGE),
  ...(compareApiVersions(version, '1.52') >= 0 && USAGE),
});

/**
 * Docker's routes for containers, images and volumes on a node without a container engine. Lists are empty
 * and requests about one object return 404, so that `docker inspect`, which tries all kinds of objects, and `docker
 * system prune` work. All other requests return 501.
 */
export function routesWithoutEngine(): ServedRoute[] {
  return [
    // `docker service create` asks for an image's digest, and warns if this fails.
    route('GET', '/distribution/*', (call) => {
      const name = call.param('*').replace(/\/json$/, '');
      throw notSupported(
        `cannot look up ${name} in its registry: this node has no container engine`,
      );
    }),
    route('GET', '/system/df', ({ version }) => json(usageOf(version))),
    fixed('/containers/prune', { ContainersDeleted: null, SpaceReclaimed: 0 }),
    fixed('/images/prune', { ImagesDeleted: null, SpaceReclaimed: 0 }),
    fixed('/volumes/prune', { VolumesDeleted: null, SpaceReclaimed: 0 }),
    fixed('/build/prune', { CachesDeleted: null, SpaceReclaimed: 0 }),
    fixed('/containers/json', [], 'GET'),
    ...missing('/containers/:name', (id) => `No such container: ${id}`),
    ...unsupportedBelow('/containers'),
    ...missing('/exec/:name', (id) => `No such exec instance: ${id}`),
    ...unsupportedBelow('/exec'),
    fixed('/images/json', [], 'GET'),
    route('GET', '/images/*', (call) => {
      const [, name] = /^(.*)\/json$/s.exec(call.param('*')) ?? [];
      return name === undefined ? unsupported() : notFound(`No such image: ${name}`);
    }),
    route('DELETE', '/images/*', (call) => notFound(`No such image: ${call.param('*')}`)),
    ...unsupportedBelow('/images').filter(({ method }) => method !== 'GET' && method !== 'DELETE'),
    fixed('/volumes', { Volumes: [], Warnings: null }, 'GET'),
    ...missing('/volumes/:name', (name) => `get ${name}: no such volume`),
    ...unsupportedBelow('/volumes'),
    fixed('/plugins', [], 'GET'),
    route('GET', '/plugins/:name/json', (call) =>
      notFound(`plugin "${call.param('name')}" not found`),
    ),
    route('POST', '/networks/:id/connect', unsupported),
    route('POST', '/networks/:id/disconnect', unsupported),
  ];
}

/**
 * No registry has built images, or the pseudo image `host`, which stands for commands of the host itself. Without a digest
 * in the answer the CLI keeps the name as it is and does not warn.
 */
export const unregisteredImageRoutes: readonly Route[] = (
  [':image(^host$|^host:.+$)', `${BUILT_HOST}/:image(^.+:[0-9a-f]{64}$)`] as const
).map((image) => ({
  method: 'GET',
  path: `/distribution/${image}/json`,
  handle: () => json({ Descriptor: { mediaType: '', digest: '', size: 0 }, Platforms: [] }),
}));

const route = (method: Method, path: string, handle: Route['handle']) => ({ method, path, handle });

const fixed = (path: string, value: object, method: Method = 'POST') =>
  route(method, path, () => json(value));

/** Answers all requests about one object with "not found". Clients such as Terraform take its absence for success. */
const missing = (path: string, message: (name: string) => string): ServedRoute[] =>
  // HEAD keeps its released answer, 501: without a body, a 404 looks like a missing route.
  VERBS.filter((method) => method !== 'HEAD').flatMap((method) =>
    // `POST /containers/create` and the like are about no object.
    [...(method === 'POST' ? [] : [path]), `${path}/*`].map((one) =>
      route(method, one, (call) => notFound(message(call.param('name')))),
    ),
  );

const unsupportedBelow = (root: string): ServedRoute[] =>
  VERBS.flatMap((method) => [
    { method, path: `${root}/*`, handle: unsupported },
    ...(method === 'POST' ? [{ method, path: root, handle: unsupported }] : []),
  ]);

function unsupported(): Reply {
  throw notSupported(
    'this request needs a container engine on the node: install and start Docker or podman',
  );
}

function notFound(message: string): Reply {
  throw apiNotFound(message);
}
