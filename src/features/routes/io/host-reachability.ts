import ipaddr from 'ipaddr.js';
import { isShoalLink } from '../../../dataplane/host/index.js';
import {
  findDefaultRoute,
  findRoute,
  isLocalAddress,
  type Netlink,
  queryAddresses,
  queryLink,
} from '../../../dataplane/io/index.js';
import type { GatewayState } from '../wire/messages.js';

/** A floating address that has been handed over stays parked on one of Shoal's links, and does not count. */
export function holdsAddress(netlink: Netlink, address: string): boolean {
  return queryAddresses(netlink).some(
    (one) => one.address === address && !isShoalLink(queryLink(netlink, one.index)?.name ?? ''),
  );
}

/**
 * Rates the host's route to a prefix by looking up one address in it, and sends no packet. One address may not be
 * typical of a wide prefix, so the result only ranks gateways and never disables one.
 */
export function rateHostRoute(netlink: Netlink, prefix: string): GatewayState {
  const fallback = findDefaultRoute(netlink, prefix.includes(':'));
  const isDefault = prefix.endsWith('/0');
  const sample = sampleAddresses(prefix).find((one) => !isLocalAddress(netlink, one));
  if (sample === undefined) return 'ready';
  const route = isDefault ? fallback : findRoute(netlink, sample);
  if (!route?.links.some((link) => queryLink(netlink, link)?.hasCarrier)) return 'no_route';
  const isOnLink = route.nextHop?.equals(Buffer.from(ipaddr.parse(sample).toByteArray()));
  const usesDefault = fallback?.nextHop && route.nextHop?.equals(fallback.nextHop);
  return usesDefault && !isDefault && !isOnLink ? 'indirect' : 'ready';
}

/** The first two host addresses, because one may be this host's own. */
function sampleAddresses(prefix: string): string[] {
  const [network, bits] = ipaddr.parseCIDR(prefix);
  const bytes = network.toByteArray();
  const offsets = bytes.length * 8 - bits < 2 ? [0] : [1, 2];
  return offsets.map((offset) =>
    ipaddr.fromByteArray(bytes.with(-1, (bytes.at(-1) ?? 0) + offset)).toString(),
  );
}
