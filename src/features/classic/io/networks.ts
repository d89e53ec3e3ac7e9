import { json, type Reply } from '../../../api/io/call.ts';
import { isOverlayRequest } from '../../../api/wire/engine-json.ts';
import { asList, asObject, asText, type JsonValue } from '../../../api/wire/json-values.ts';
import { splitNodeName } from '../core/node.ts';
import { classicLocalNetworks } from '../wire/lists.ts';
import type { ClassicCluster } from './cluster.ts';
import type { ContainerLocations } from './container-locations.ts';
import type { ClassicPlacer } from './placer.ts';
import {
  type ClassicCall,
  type ClassicRoute,
  classicRoute,
  forwardTo,
  PRUNE_MS_MAX,
  withQuery,
} from './route.ts';

/** `/networks` of the cluster. Engines' own networks are named `node/name`. */
export function classicNetworkRoutes(
  cluster: ClassicCluster,
  placer: ClassicPlacer,
  locations: ContainerLocations,
): ClassicRoute[] {
  const all = async (query: URLSearchParams) => {
    const answers = await cluster.requireAny({ path: withQuery('/networks', query) });
    const ofSwarm = answers
      .filter(({ origin }) => origin.id === cluster.backend.self)
      .flatMap(({ json: list }) => asList(list).map(asObject))
      .filter(({ Scope }) => Scope !== 'local');
    const local = answers.flatMap(({ origin, json: list }) =>
      classicLocalNetworks(list, origin).map((network) => ({ nodeId: origin.id, network })),
    );
    return { ofSwarm, local };
  };
  /** Finds an engine's own network and its node; `undefined` for networks of the swarm. */
  const findLocal = async (ref: string) => {
    const { ofSwarm, local } = await all(new URLSearchParams());
    if (ofSwarm.some((network) => isNetwork(network, ref))) return undefined;
    return (
      local.find(({ network }) => isNetwork(network, ref)) ??
      local.find(({ network }) => nameOnNode(network) === ref)
    );
  };
  const forwardToOwner = async (call: ClassicCall): Promise<Reply | undefined> => {
    const found = await findLocal(call.ref);
    if (found === undefined) return undefined;
    return forwardTo(cluster.upstream(found.nodeId), call, `/networks/${found.network['Id']}`);
  };
  return [
    classicRoute('GET', /^\/networks$/, async ({ query }) => {
      const { ofSwarm, local } = await all(query);
      return json([...ofSwarm, ...local.map(({ network }) => network)]);
    }),
    classicRoute('POST', /^\/networks\/create$/, async ({ body }) => {
      const wanted = asObject(await body());
      if (isOverlayRequest(wanted) || asText(wanted['Driver']) === '') {
        // The classic Swarm had no `--attachable`: containers could join all networks.
        const overlay = { ...wanted, Driver: 'overlay', Attachable: true };
        return createOn(cluster, cluster.backend.self, overlay);
      }
      const { node, name } = splitNodeName(asText(wanted['Name']), cluster.members());
      const member = cluster.members().find((one) => one.name === node);
      const { id } = member ?? (await placer.anyNode());
      return createOn(cluster, id, { ...wanted, Name: name });
    }),
    classicRoute('POST', /^\/networks\/prune$/, async ({ query }) => {
      const path = withQuery('/networks/prune', query);
      const answers = await cluster.requireAny({ method: 'POST', path }, PRUNE_MS_MAX);
      const deleted = answers.flatMap(({ json: one }) =>
        asList(asObject(one)['NetworksDeleted']).map(String),
      );
      return json({ NetworksDeleted: deleted.length === 0 ? null : [...new Set(deleted)] });
    }),
    classicRoute(
      'POST',
      /^\/networks\/(?<ref>.+)\/(?<verb>connect|disconnect)$/,
      async ({ ref, verb, body }) => {
        const wanted = asObject(await body());
        const { nodeId, id } = await locations.ofContainer(asText(wanted['Container']));
        const { name } = splitNodeName(ref, cluster.members());
        const answer = await cluster.request(nodeId, {
          method: 'POST',
          path: `/networks/${name}/${verb}`,
          json: { ...wanted, Container: id },
        });
        return json(answer.json ?? null, answer.status);
      },
    ),
    classicRoute('GET DELETE', /^\/networks\/(?<ref>.+)$/, forwardToOwner),
  ];
}

async function createOn(cluster: ClassicCluster, id: string, body: JsonValue): Promise<Reply> {
  const outgoing = { method: 'POST', path: '/networks/create', json: body };
  const answer = await cluster.request(id, outgoing);
  return json(answer.json, answer.status);
}

const ID_PREFIX_CHARS_MIN = 4;

function isNetwork(network: JsonValue, ref: string): boolean {
  const isId = ref.length >= ID_PREFIX_CHARS_MIN && asText(network['Id']).startsWith(ref);
  return isId || network['Name'] === ref || network['Id'] === ref;
}

const nameOnNode = (network: JsonValue) => asText(network['Name']).replace(/^[^/]*\//, '');
