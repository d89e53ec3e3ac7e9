/** Checks the address and the names that a user has chosen for an attachment. */
import ipaddr from 'ipaddr.js';
import { canonicalAddress, subnetOfCidr, withoutPrefix } from '../../base/ip-address.ts';
import { listSome } from '../../base/list-some.ts';
import { canonicalName } from '../../dataplane/names/index.ts';
import type { ServiceEntry } from '../../model/service-model.ts';
import { invalidRequest } from '../../model/swarm-error.ts';
import type { AttachmentObject } from '../../model/swarm-model.ts';

const LISTED_SERVICES_MAX = 3;

/**
 * Rejects a subnet's network and broadcast addresses. The store rejects them too, but as "not in a subnet", and its
 * messages are part of the replicated state, so they cannot change.
 */
export function assertHostAddress(
  requested: string,
  network: { readonly name: string; readonly subnets: readonly { readonly subnet: string }[] },
): void {
  const address = canonicalAddress(requested);
  for (const { subnet } of network.subnets) {
    const isBroadcast =
      !subnet.includes(':') && address === ipaddr.IPv4.broadcastAddressFromCIDR(subnet).toString();
    if (isBroadcast || address === canonicalAddress(withoutPrefix(subnetOfCidr(subnet))))
      throw invalidRequest(
        `address ${address} is the ${isBroadcast ? 'broadcast' : 'network'} address of subnet ${subnet} of network ${network.name}: choose another one, or omit --ip`,
      );
  }
}

/** Sharing a service's name is allowed, because it may be intended, for example while a VM is replaced by a service. */
export function sharedNameWarnings(
  attachment: Pick<AttachmentObject, 'name' | 'aliases'> & { readonly networkId: string },
  services: readonly Pick<ServiceEntry, 'name' | 'networks'>[],
): string[] {
  const own = new Set([attachment.name, ...attachment.aliases].map(canonicalName));
  const shared = services.flatMap(({ name, networks }) => {
    const network = networks.find(({ target }) => target === attachment.networkId);
    const names = network === undefined ? [] : [name, ...(network.aliases ?? [])];
    const match = names.find((one) => own.has(canonicalName(one)));
    return match === undefined ? [] : `${match} is also a name of service ${name}`;
  });
  if (shared.length === 0) return [];
  return [
    `${listSome(shared, LISTED_SERVICES_MAX)} on this network, so its clients may reach this attachment instead: if that is not intended, recreate the attachment with another --name or --alias`,
  ];
}
