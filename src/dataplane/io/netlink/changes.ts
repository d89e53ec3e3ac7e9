import { AF } from '../sockets.ts';
import { isErrno } from '../sys.ts';
import { isAboutFloatingAddress } from './addresses.ts';
import { decodeLinkName } from './links.ts';
import { decodeAttributes, type NetlinkMessage, RTM, u32 } from './message.ts';
import { Netlink } from './socket.ts';

// linux/rtnetlink.h
/** RTNLGRP_LINK, TC, IPV4_IFADDR, IPV4_ROUTE, IPV4_RULE, IPV6_ROUTE, IPV6_RULE. */
const GROUPS = [1, 4, 5, 7, 8, 11, 19];
/** RTNLGRP_IPV4_IFADDR, IPV6_IFADDR. */
const ADDRESS_GROUPS = [5, 9];
const RTNLGRP_LINK = 1;
const RT_SCOPE_LINK = 253;

// linux/xfrm.h
const NETLINK_XFRM = 6;
const XFRMNLGRP_POLICY = 4;
const XFRM_MSG_GETSPDINFO = 0x25;
const XFRMA_SPD_INFO = 1;

export type NetworkChange =
  | { readonly kind: 'link' | 'filters'; readonly index: number }
  /** A route, rule or address. */
  | { readonly kind: 'routes'; readonly isIpv6: boolean };

function changeOf({ type, body }: NetlinkMessage): NetworkChange | undefined {
  const index = body.readUInt32LE(4);
  if (type === RTM.NEWLINK || type === RTM.DELLINK) return { kind: 'link', index };
  if (type === RTM.DELQDISC || type === RTM.NEWTFILTER || type === RTM.DELTFILTER)
    return { kind: 'filters', index };
  return type < RTM.NEWQDISC ? { kind: 'routes', isIpv6: body[0] === AF.INET6 } : undefined;
}

function watch(groups: readonly number[], onMessage: (message: NetlinkMessage) => void) {
  const netlink = new Netlink();
  netlink.subscribe(groups, onMessage);
  return () => netlink.close();
}

/** Reports changes in the caller's namespace; some may be lost in a burst. @returns A function that stops it. */
export function watchNetwork(onChange: (change: NetworkChange) => void): () => void {
  return watch(GROUPS, (message) => {
    const change = isAboutFloatingAddress(message) ? undefined : changeOf(message);
    if (change !== undefined) onChange(change);
  });
}

/** Reports that an address was added or removed, unless it is link-local or floating. @returns A function that stops it. */
export function watchAddresses(onChange: () => void): () => void {
  // The scope is the fourth byte of `struct ifaddrmsg`.
  return watch(ADDRESS_GROUPS, (message) => {
    if (message.body[3] !== RT_SCOPE_LINK && !isAboutFloatingAddress(message)) onChange();
  });
}

/** Reports the name of a link that was added, changed or removed. @returns A function that stops it. */
export const watchLinks = (onChange: (name: string) => void) =>
  watch([RTNLGRP_LINK], (message) => onChange(decodeLinkName(message.body)));

/** Reports whether the namespace has IPsec policies: at once, and after changes. @returns A function that stops it. */
export function watchIpsec(report: (hasPolicies: boolean) => void): () => void {
  let queries: Netlink;
  try {
    queries = new Netlink(undefined, NETLINK_XFRM);
  } catch (error) {
    if (!isErrno(error, 'EPROTONOSUPPORT')) throw error;
    report(false);
    return () => {};
  }
  const count = () => {
    const [body] = queries.query({
      what: 'count IPsec policies',
      type: XFRM_MSG_GETSPDINFO,
      parts: [u32(0)],
    });
    // The first two words count the inbound and the outbound policies.
    report(decodeAttributes(body, 4).get(XFRMA_SPD_INFO)?.readBigUInt64LE() !== 0n);
  };
  const events = new Netlink(undefined, NETLINK_XFRM);
  events.subscribe([XFRMNLGRP_POLICY], count);
  count();
  return () => {
    events.close();
    queries.close();
  };
}
