import type { Attachment } from '../../../agent/network/attachment.ts';
import { findNetwork } from '../../../agent/swarm/networks.ts';
import type { SwarmView } from '../../../agent/swarm/swarm-view.ts';
import { withoutPrefix } from '../../../base/ip-address.ts';
import { decodeEndpointRecord, type EndpointRecord } from '../../../dataplane/overlay/index.ts';
import { findByShortName } from '../../../model/policy/index.ts';
import type { ServiceEntry } from '../../../model/service-model.ts';
import { invalidRequest } from '../../../model/swarm-error.ts';
import type { NetworkObject } from '../../../model/swarm-model.ts';

export function requireNetwork({ assignments }: SwarmView, reference: string): NetworkObject {
  const network = findNetwork(assignments.networks, reference);
  if (network !== undefined) return network;
  throw invalidRequest(`network ${reference} not found`);
}

/** A service of a stack may go by its short name, as in `shoal policy check`. */
export function requireService({ assignments }: SwarmView, reference: string): ServiceEntry {
  const service = assignments.services.find(
    ({ id, name }) => id === reference || name === reference,
  );
  if (service !== undefined) return service;
  const short = findByShortName(assignments.services, reference);
  if (typeof short === 'string') throw invalidRequest(short);
  if (short !== undefined) return short;
  throw invalidRequest(`service ${reference} not found`);
}

/** `web.2` for a replica, as in DNS. */
function shortName(name: string, service: EndpointRecord['service']): string {
  if (service === undefined) return name;
  return `${service.name}.${service.slot || service.taskId.slice(0, 12)}`;
}

export const endpointName = ({ saved, assigned }: Attachment) =>
  shortName(saved.name, assigned?.service);

export const localEndpoints = (swarm: SwarmView<'attachments'>) =>
  swarm.attachments.list().filter(({ state }) => state === 'up');

/** The endpoints of all nodes, if this one is on the network. */
export function endpointsOn(swarm: SwarmView<'granted'>, networkId: string) {
  return swarm.granted.records.entries(networkId).flatMap(({ owner, value, suspended }) => {
    const record = decodeEndpointRecord(value);
    if (record === undefined) return [];
    const { name, service, mac, addresses, state = 'ready', isFailing } = record;
    return {
      node: owner,
      name: shortName(name, service),
      service,
      mac,
      addresses: addresses.map(withoutPrefix),
      isReady: state === 'ready' && !isFailing && !suspended,
    };
  });
}
