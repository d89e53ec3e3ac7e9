/**
 * The networks of this host's engine. The engine may be a node of a Docker Swarm, as during an import. The networks of
 * that swarm look like this swarm's, and may have the same names: the agent neither shows nor removes them.
 */
import { PREDEFINED_NETWORKS } from '../../model/service-model.js';
import { isSelectedForPrune } from '../core/selection.js';
import { asList, asObject } from '../wire/json-values.js';
import type { Call } from './call.js';
import { readPruneFilters } from './routes/networks.js';
import { optionalJson, requestJson, type Upstream } from './upstream.js';

const isOfSwarm = (network: unknown) => asObject(network)['Scope'] === 'swarm';

/** @param list The engine's answer to `GET /networks`. */
export const localNetworks = (list: unknown) => asList(list).filter((one) => !isOfSwarm(one));

/** @throws ApiError API_UNAVAILABLE */
export async function isDockerSwarmNetwork(engine: Upstream, ref: string): Promise<boolean> {
  const path = `/networks/${encodeURIComponent(ref)}`;
  return isOfSwarm((await requestJson(engine, { path })).json);
}

/** Removes unused local networks. The engine's own `POST /networks/prune` would also remove those of a Docker Swarm. */
export async function pruneLocalNetworks(engine: Upstream, call: Call): Promise<unknown> {
  const all = await optionalJson(engine, { path: '/networks' });
  if (all === undefined) return undefined;
  if (!asList(all).some(isOfSwarm)) return optionalJson(engine, { method: 'POST', path: call.url });
  const { filters, untilMs } = readPruneFilters(call);
  const deleted: unknown[] = [];
  for (const { Id, Name, Created, Labels, ConfigOnly } of localNetworks(all).map(asObject)) {
    const labels = asObject(Labels) as Readonly<Record<string, string>>;
    if (ConfigOnly === true || PREDEFINED_NETWORKS.has(String(Name))) continue;
    if (!isSelectedForPrune(labels, Date.parse(String(Created)), filters, untilMs)) continue;
    // The engine refuses if the network is in use.
    const { status } = await requestJson(engine, { method: 'DELETE', path: `/networks/${Id}` });
    if (status < 300) deleted.push(Name);
  }
  return { NetworksDeleted: deleted };
}
