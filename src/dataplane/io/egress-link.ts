/** The link to the egress bridge, inside a task's namespace. */
import { withoutPrefix } from '../../base/ip-address.ts';
import { listAddresses, setAddress } from './netlink/addresses.ts';
import {
  addAlternativeName,
  type Link,
  listLinks,
  loosenReversePathFilter,
  setLink,
} from './netlink/links.ts';
import { LOCAL_TABLE, listRouteEntries, MAIN_TABLE, setRoute } from './netlink/routes.ts';
import type { Netlink } from './netlink/socket.ts';

/** The alternative name of the `ethN`. */
const ALTERNATIVE_NAME = 'out0';
/** The prefix ends in 172, so that the MACs of the usual subnets spell their addresses. */
const MAC_PREFIX = '02:53:ac:';
/** Higher than usual, so that any other default route of the namespace takes precedence. */
const METRIC = 500;
/** The group of the link, by which rules skip its routes. */
export const EGRESS_GROUP = 9474;

/**
 * A fixed MAC for each address keeps ARP caches valid: addresses are reused, and a bridge without a MAC of its own takes the
 * lowest of its current ports.
 */
export function egressMacOf(cidr: string): string {
  const bytes = withoutPrefix(cidr).split('.').slice(1);
  return MAC_PREFIX + bytes.map((byte) => Number(byte).toString(16).padStart(2, '0')).join(':');
}

/** The link is recognized by its MAC, because its name varies. */
export async function findEgressLink(
  netlink: Netlink,
  listed?: readonly Link[],
): Promise<Link | undefined> {
  const links = listed ?? (await listLinks(netlink));
  return links.find(({ mac }) => mac?.startsWith(MAC_PREFIX));
}

/** The namespace's second address on the bridge (see `addOutboundRoutes`); `undefined` if it has not joined. */
export async function findSecondAddress(netlink: Netlink): Promise<string | undefined> {
  const link = await findEgressLink(netlink);
  const [first] = link === undefined ? [] : await listAddresses(netlink, link.index);
  return first === undefined || first.includes(':') ? undefined : secondAddressOf(first);
}

/** The second address lies in the upper half of the subnet. */
export function secondAddressOf(cidr: string): string {
  const [address = '', prefix] = cidr.split('/');
  const bytes = Buffer.from(address.split('.').map(Number));
  bytes.writeUInt32BE(bytes.readUInt32BE() + 2 ** (31 - Number(prefix)));
  return bytes.join('.');
}

/** Prepares the link for `addDatagramRoutes`. */
async function markEgressLink(netlink: Netlink, name: string): Promise<void> {
  await Promise.all([
    setLink(netlink, { name, group: EGRESS_GROUP }),
    // Replies to masqueraded flows arrive on this link for the ingress address.
    loosenReversePathFilter(netlink, name),
  ]);
}

const defaultRoute = (isV6: boolean) => ({
  destination: isV6 ? '::/0' : '0.0.0.0/0',
  table: MAIN_TABLE,
  metric: METRIC,
});

/**
 * Changes the MTU of the default route, unless the task has deleted or replaced that route. The link keeps its MTU,
 * because a veth would drop the larger packets that arrive through the host's other links.
 */
export async function setEgressMtu(
  netlink: Netlink,
  gateway: string,
  mtuBytes: number | undefined,
): Promise<void> {
  const isV6 = gateway.includes(':');
  const route = defaultRoute(isV6);
  const hop = (await listRouteEntries(netlink, isV6)).find(
    ({ destination, table, metric }) =>
      destination === route.destination && table === MAIN_TABLE && metric === METRIC,
  )?.hops[0];
  if (hop?.gateway === gateway)
    await setRoute(netlink, { ...route, link: hop.link, gateway, mtuBytes });
}

/** Brings the link up, with an address of either family and a default route. Idempotent. */
export async function configureEgressLink(
  netlink: Netlink,
  name: string,
  cidr: string,
  gateway: string,
  mtuBytes?: number,
): Promise<void> {
  const link = netlink.indexOf(name);
  const isV6 = cidr.includes(':');
  const prepareIpv4 = () => [
    addAlternativeName(netlink, link, ALTERNATIVE_NAME),
    markEgressLink(netlink, name),
    setRoute(netlink, { destination: `${secondAddressOf(cidr)}/32`, table: LOCAL_TABLE, link }),
  ];
  await Promise.all([
    setAddress(netlink, link, cidr),
    setLink(netlink, { name, isUp: true }),
    setRoute(netlink, { ...defaultRoute(isV6), link, gateway, mtuBytes }),
    ...(isV6 ? [] : prepareIpv4()),
  ]);
}
