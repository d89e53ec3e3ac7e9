import type { ConfigObject, SecretObject } from '../../../model/swarm-model.ts';
import { type ApiBackend, requireManager } from '../../core/backend.ts';
import { blobViolations } from '../../core/deployer/objects.ts';
import { parseFilters } from '../../core/filters.ts';
import { requestedVersion } from '../../core/parameters.ts';
import { resolve } from '../../core/references.ts';
import {
  CONFIG_FILTERS,
  SECRET_FILTERS,
  selectBlobs,
  stackOfFilters,
} from '../../core/selection.ts';
import type { SwarmManager } from '../../core/swarm-manager.ts';
import { configJson, secretJson } from '../../wire/blob-json.ts';
import { readBlob, readBlobUpdate } from '../../wire/blob-requests.ts';
import { isOwnObject } from '../../wire/redact.ts';
import {
  type Call,
  changingRoute,
  empty,
  json,
  type Route,
  readingRoute,
  routeWith,
} from '../call.ts';
import { assertWithinScope } from '../deployer.ts';

/** Describes what differs between secrets and configs. */
interface Kind<Blob extends SecretObject | ConfigObject> {
  readonly name: 'secret' | 'config';
  readonly filters: readonly string[];
  list(stack?: string): readonly Blob[];
  show(blob: Blob, call: Call): object;
  readonly create: SwarmManager['createSecret'];
  readonly update: SwarmManager['updateSecret'];
  readonly remove: SwarmManager['removeSecret'];
}

export function blobRoutes(backend: ApiBackend): Route[] {
  const manager = () => requireManager(backend);
  return [
    ...routesOf<SecretObject>(backend, {
      name: 'secret',
      filters: SECRET_FILTERS,
      list: (stack) => manager().secrets(stack),
      show: secretJson,
      create: (spec, data) => manager().createSecret(spec, data),
      update: (id, version, update) => manager().updateSecret(id, version, update),
      remove: (id) => manager().removeSecret(id),
    }),
    ...routesOf<ConfigObject>(backend, {
      name: 'config',
      filters: CONFIG_FILTERS,
      list: (stack) => manager().configs(stack),
      show: (config, { caller }) =>
        configJson(isOwnObject(caller, config.spec.labels) ? config : { ...config, data: '' }),
      create: (spec, data) => manager().createConfig(spec, data),
      update: (id, version, update) => manager().updateConfig(id, version, update),
      remove: (id) => manager().removeConfig(id),
    }),
  ];
}

function routesOf<Blob extends SecretObject | ConfigObject>(
  backend: ApiBackend,
  kind: Kind<Blob>,
): Route[] {
  const root = `/${kind.name}s` as const;
  const find = (ref: string): Blob =>
    resolve(kind.name, ref, kind.list(), ({ spec }) => [spec.name]);
  const createRoute = routeWith({ refusalContext: () => ({ byControlPlane: true }) });
  return [
    createRoute('POST', `${root}/create`, async (call) => {
      const { spec, data } = readBlob(await call.body());
      assertWithinScope(backend, call.caller, (scope) => blobViolations(scope, spec));
      const id = await kind.create(spec, data);
      return json({ ID: id }, 201);
    }),
    readingRoute('GET', root, (call) => {
      const filters = parseFilters(call.query.get('filters'), kind.filters);
      const blobs = selectBlobs(kind.list(stackOfFilters(filters)), filters);
      return json(blobs.map((blob) => kind.show(blob, call)));
    }),
    readingRoute('GET', `${root}/:id`, (call) => json(kind.show(find(call.param('id')), call))),
    changingRoute('POST', `${root}/:id/update`, async (call) => {
      const update = readBlobUpdate(await call.body());
      const version = requestedVersion(call.query, kind.name);
      const { id, spec } = find(call.param('id'));
      const changed = { ...spec, labels: update.labels };
      assertWithinScope(backend, call.caller, (scope) => blobViolations(scope, changed, spec));
      await kind.update(id, version, update);
      return empty();
    }),
    changingRoute('DELETE', `${root}/:id`, async (call) => {
      await kind.remove(find(call.param('id')).id);
      return empty(204);
    }),
  ];
}
