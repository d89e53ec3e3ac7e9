/** Reads what egress failover needs to know about the host's routing. */
import { isIPv6 } from 'node:net';
import {
  decodeAddress,
  findDefaultRoute,
  INTERNET,
  listTableEntries,
  matchRoute,
  type Netlink,
  queryAddresses,
  queryLink,
} from '../../io/index.ts';
import { DEFAULT_PREFIX_MAX, type FailoverFacts, type UplinkExit } from '../core/failover-items.ts';
import { MAIN } from '../core/items.ts';
import type { HostReader } from './kernel-items.ts';

const MAIN_PRIORITY = 32_766;
/** An uplink's table may hold the routes of a BGP session. */
const EXIT_ROUTES_MAX = 64;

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
  const found = findExit(netlink, isV6, uplink);
  // The host's own table needs no copy: a rule consults it first.
  const own =
    found && found.table !== table
      ? await listTableEntries(netlink, isV6, found.table, found.index)
      : [];
  return {
    isV6,
    hostLinks: links.flatMap((index) => kernel.linkName(index) ?? []),
    hostRule: { table, priority: rule?.priority ?? MAIN_PRIORITY },
    exit: found?.exit,
    exitRoutes: own
      .filter(({ destination }) => Number(destination.split('/')[1]) > DEFAULT_PREFIX_MAX)
      .filter(({ destination }, at, all) => all[at - 1]?.destination !== destination)
      .slice(0, EXIT_ROUTES_MAX)
      .map(({ destination, hops }) => ({ destination, gateway: hops[0]?.gateway })),
  };
}

/** An uplink's route may be in the main table with any metric, or in a table that its address selects. */
function findExit(
  netlink: Netlink,
  isV6: boolean,
  link: string,
): { exit: UplinkExit; table: number; index: number | undefined } | undefined {
  const index = queryLink(netlink, link)?.index;
  const own = queryAddresses(netlink)
    .filter((one) => one.index === index && !one.isFloating)
    .map(({ address }) => address)
    .filter((address) => isIPv6(address) === isV6 && !address.startsWith('fe80:'));
  for (const source of own.length === 0 ? [] : [undefined, ...own]) {
    const route = matchRoute(netlink, internetOf(isV6), index, source);
    if (typeof route !== 'object' || route.link !== index) continue;
    const localAddress = source ?? (route.source && decodeAddress(route.source));
    const { gateway, mtuBytes, table = MAIN } = route;
    if (localAddress) return { exit: { link, localAddress, gateway, mtuBytes }, table, index };
  }
  return undefined;
}
