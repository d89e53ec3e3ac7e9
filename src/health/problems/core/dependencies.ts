/** Finds which services each service depends on, from `depends_on` and from the traffic that nodes have observed. */

import { readLabel } from '../../../model/labels.ts';
import type { PortOutcomes } from '../../../model/outcomes.ts';
import { DEPENDENCIES_MAX, type ServiceDependency } from '../../../model/releases.ts';
import { NAMESPACE_LABEL } from '../../../model/service-model.ts';
import type { Facts, ServiceFacts } from './facts.ts';

type Named = Pick<ServiceFacts, 'name' | 'labels'>;

/** Returns a function that finds the service which a client means by a DNS name. Its own stack takes precedence. */
export function indexByDnsName<Service extends Named>(services: readonly Service[]) {
  const byName = new Map(services.map((one) => [one.name.toLowerCase(), one]));
  return (client: Named, name: string): Service | undefined =>
    byName.get(`${client.labels[NAMESPACE_LABEL]}_${name}`.toLowerCase()) ??
    byName.get(name.toLowerCase());
}

/** Returns a function that lists the direct dependencies of a service. */
export function indexDependencies({ services, nodes, dependsOn = [] }: Facts) {
  const byName = new Map(services.map((one) => [one.name, one]));
  const observed = nodes.flatMap(({ report }) => report?.dependencies ?? []);
  const servers = new Map<string, Set<ServiceFacts>>();
  for (const names of [...dependsOn, ...observed]) {
    const [client, server] = names.map((name) => byName.get(name));
    if (client === undefined || server === undefined || client === server) continue;
    // The HTTP proxy calls every site but needs none of them, and a job serves no requests.
    if (readLabel('shoal.http.proxy', client.labels) || server.stored?.job) continue;
    servers.getOrInsertComputed(client.id, () => new Set()).add(server);
  }
  return (serviceId: string): ServiceFacts[] => [...(servers.get(serviceId) ?? [])];
}

/** Adds the last minute's name lookups to a node's flows. A service without tasks gets lookups, but no flows. */
export function reportDependencies(
  services: readonly (Named & { readonly id: string })[],
  outcomes: readonly PortOutcomes[],
  ofFlows: readonly ServiceDependency[],
): ServiceDependency[] {
  const byId = new Map(services.map((one) => [one.id, one]));
  const resolve = indexByDnsName(services);
  const ofLookups = outcomes.flatMap(({ way, subject, slices }): ServiceDependency[] => {
    const [id = '', name = ''] = subject.split(' ');
    const client = way === 'lookup' && slices.length > 0 ? byId.get(id) : undefined;
    const server = client && resolve(client, name);
    return client && server ? [[client.name, server.name]] : [];
  });
  const distinct = new Map([...ofLookups, ...ofFlows].map((pair) => [pair.join(), pair]));
  return [...distinct.values()].slice(0, DEPENDENCIES_MAX);
}
