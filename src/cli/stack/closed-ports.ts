/** Reports published ports that a node could not open, usually because another program listens on them. */

import { portKeyOf } from '../../model/floating-addresses.ts';
import { readLabel } from '../../model/labels.ts';
import { namePort } from '../../model/sites.ts';
import type { ServiceJson } from '../client/docker-json.ts';
import type { SwarmApi } from '../client/swarm-api.ts';
import { ignoreCliError } from '../error.ts';

/**
 * Returns a warning for each such port of these services. The tasks run, and other nodes may serve the port, so the
 * deployment does not fail. An agent that cannot report its problems yields no warnings.
 */
export async function describeClosedPorts(
  api: SwarmApi,
  services: readonly ServiceJson[],
): Promise<string[]> {
  const keys = new Set(services.flatMap(listPortKeys));
  if (keys.size === 0) return [];
  const overview = await api.overview().catch(ignoreCliError);
  return (overview?.problems ?? [])
    .filter(({ code, object }) => code === 'port_taken' && keys.has(object.name))
    .map(({ summary, remedy }) => `warning: ${summary}: ${remedy}`);
}

function listPortKeys({ Spec, Endpoint }: ServiceJson): string[] {
  const { Name: name, Labels: labels = {} } = Spec;
  const addresses = readLabel('shoal.address', labels);
  return (Endpoint?.Ports ?? []).map(({ Protocol = 'tcp', PublishedPort = 0 }) =>
    namePort(portKeyOf(Protocol, PublishedPort, addresses), { name, labels }),
  );
}
