import { randomBytes } from 'node:crypto';
import { json } from '../../../api/io/call.ts';
import { apiNotFound } from '../../../api/wire/errors.ts';
import { asList, asObject, asText } from '../../../api/wire/json-values.ts';
import { splitNodeName } from '../core/node.ts';
import { clusterVolumes } from '../wire/lists.ts';
import { type ClassicCluster, requireSuccess } from './cluster.ts';
import { type ClassicRoute, classicRoute, pruneRoute, withQuery } from './route.ts';

/** `/volumes` of the cluster. Local volumes are named `node/name`. */
export function volumeRoutes(cluster: ClassicCluster): ClassicRoute[] {
  const splitName = (ref: string) => splitNodeName(ref, cluster.members());
  const list = async (query: URLSearchParams) => {
    const answers = await cluster.requireAny({ path: withQuery('/volumes', query) });
    const good = answers.filter(({ status }) => status === 200);
    return good.map(({ origin, json: value }) => ({ origin, value }));
  };
  return [
    classicRoute('GET', /^\/volumes$/, async ({ query }) =>
      json({ Volumes: clusterVolumes(await list(query)), Warnings: null }),
    ),
    classicRoute('POST', /^\/volumes\/create$/, async ({ body }) => {
      const wanted = asObject(await body());
      // Generated here, so that the volume has the same name on all nodes.
      const { node, name } = splitName(asText(wanted['Name']) || randomBytes(32).toString('hex'));
      const outgoing = { method: 'POST', path: '/volumes/create', json: { ...wanted, Name: name } };
      const answers = await cluster.requestAll(outgoing, undefined, node);
      const withEngine = answers.filter(({ status }) => status !== 501);
      requireSuccess(withEngine.length > 0 ? withEngine : answers);
      const made = withEngine.find(({ status }) => status < 400);
      return json(made?.json ?? null, 201);
    }),
    pruneRoute(cluster, 'volumes', 'VolumesDeleted'),
    classicRoute('GET', /^\/volumes\/(?<ref>.+)$/, async ({ ref }) => {
      const { node, name } = splitName(ref);
      for (const { origin, value } of await list(new URLSearchParams())) {
        if (node !== undefined && origin.name !== node) continue;
        const found = asList(asObject(value)['Volumes']).find(
          (one) => asObject(one)['Name'] === name,
        );
        if (found !== undefined) return json(found);
      }
      throw noVolume(ref);
    }),
    classicRoute('DELETE', /^\/volumes\/(?<ref>.+)$/, async ({ ref, query }) => {
      const { node, name } = splitName(ref);
      const outgoing = { method: 'DELETE', path: withQuery(`/volumes/${name}`, query) };
      const answers = await cluster.requestAll(outgoing, undefined, node);
      const owners = answers.filter(({ status }) => status !== 404 && status !== 501);
      if (owners.length === 0) throw noVolume(ref);
      requireSuccess(owners.filter(({ status }) => status >= 400));
      return { kind: 'empty', status: 204 };
    }),
  ];
}

const noVolume = (ref: string) => apiNotFound(`No such volume: ${ref}`);
