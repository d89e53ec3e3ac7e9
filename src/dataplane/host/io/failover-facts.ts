/** Reads what egress failover needs to know about the host's routing. */
import { isIPv6 } from 'node:net';
import {
  decodeAddress,
  findDefaultRoute,
  INTERNET,
  matchRoute,
  type Netlink,
  queryAddresses,
  queryLink,
} from '../../io/index.js';
import type { FailoverFacts, UplinkExit } from '../core/failover-items.js';
import { MAIN } from '../core/items.js';
import type { HostReader } from './kernel-items.js';

const MAIN_PRIORITY = 32_766;

const internetOf = (isV6: boolean) => (isV6 ? INTERNET.ipv6 : INTERNET.ipv4);

/** Returns `undefined` if the operator has closed the internet with a blackhole or prohibit route. */
export async function readFailoverFacts(
  kernel: HostReader,
  netlink: Netlink,
  isV6: boolean,
  uplink: string,
): Promise<FailoverFacts | undefined> {
  const route = matchRoute(netlink, internetOf(isV6));
  if (route === 'forbidden') return undefined;
  const table = route?.table ?? MAIN;
  const rule = (await kernel.foreignRules(isV6)).find(
    (one) =>
      one.table === table &&
      [one.from, one.to, one.outputLink, one.suppressPrefixLength].every((it) => it === undefined),
  );
  const links = findDefaultRoute(netlink, isV6)?.links ?? [];
  return {
    isV6,
    hostLinks: links.flatMap((index) => kernel.linkName(index) ?? []),
    hostRule: { table, priority: rule?.priority ?? MAIN_PRIORITY },
    exit: findExit(netlink, isV6, uplink),
  };
}

/** An uplink's route may be in the main table with any metric, or in a table that its address selects. */
function findExit(netlink: Netlink, isV6: boolean, link: string): UplinkExit | undefined {
  const index = queryLink(netlink, link)?.index;
  const own = queryAddresses(netlink)
    .filter((one) => one.index === index && !one.isFloating)
    .map(({ address }) => address)
    .filter((address) => isIPv6(address) === isV6 && !address.startsWith('fe80:'));
  for (const source of own.length === 0 ? [] : [undefined, ...own]) {
    const route = matchRoute(netlink, internetOf(isV6), index, source);
    if (typeof route !== 'object' || route.link !== index) continue;
    const localAddress = source ?? (route.source && decodeAddress(route.source));
    if (localAddress)
      return { link, localAddress, gateway: route.gateway, mtuBytes: route.mtuBytes };
  }
  return undefined;
}
