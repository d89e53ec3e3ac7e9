/** The proxy connects to tasks from the client's own address, so its node must accept replies to any address. */

import { HOST_PORT_GATEWAY6 } from '../../../model/host-port-subnet.ts';
import { CLIENT_TABLE } from '../../io/index.ts';
import type { HostItem } from '../core/items.ts';
import { replyFilter } from '../core/reply-filter.ts';
import type { HostState } from './host-state.ts';

/**
 * Source address of neighbour solicitations on the proxy's node. The link-local address that the kernel
 * assigns is tentative for a second.
 */
const SOLICITOR6 = 'fe80::9475/64';

const ownerOf = (isV6: boolean) => `${isV6 ? 'IPv6' : 'IPv4'} replies to the proxy`;
const filterOwnerOf = (isV6: boolean) => `filter of the ingress link:${isV6 ? 'ipv6' : 'ipv4'}`;
const allOf = (isV6: boolean) => (isV6 ? '::/0' : '0.0.0.0/0');

/**
 * Delivers all packets from the link to this host. If `cidr` is an IPv6 address, it is also added to the link.
 *
 * @param cidr This node's address on the link; determines the address family.
 * @throws If that is not possible, as on a host without IPv6.
 */
export async function acceptReplies(host: HostState, link: string, cidr: string): Promise<void> {
  const isV6 = cidr.includes(':');
  const table = CLIENT_TABLE;
  const error = await host.follow(ownerOf(isV6), ['rules'], async (kernel): Promise<HostItem[]> => {
    const priority = (await kernel.rulePriorities(isV6)).proxyReplies;
    return [
      ...(isV6 ? [cidr, SOLICITOR6, HOST_PORT_GATEWAY6] : []).map(
        (cidr) => ({ kind: 'address', link, cidr }) as const,
      ),
      { kind: 'route', link: 'lo', destination: allOf(isV6), table, via: 'local' },
      { kind: 'rule', isV6, priority, inputLink: link, table },
    ];
  });
  if (error === undefined) return;
  await host.want(ownerOf(isV6), []);
  throw new Error(error);
}

/**
 * Drops what tasks send to the host's own ports through the link. `stopAcceptingReplies` ends that.
 *
 * @returns Why it is not possible: it needs nftables 0.9.7.
 */
export async function acceptOnlyReplies(
  host: HostState,
  link: string,
  cidr: string,
): Promise<string | undefined> {
  const owner = filterOwnerOf(cidr.includes(':'));
  const error = await host.want(owner, [replyFilter(link, cidr)]);
  if (error !== undefined) await host.want(owner, []);
  return error;
}

export async function stopAcceptingReplies(host: HostState): Promise<void> {
  const owners = [false, true].flatMap((isV6) => [ownerOf(isV6), filterOwnerOf(isV6)]);
  await Promise.all(owners.map((owner) => host.want(owner, [])));
}
