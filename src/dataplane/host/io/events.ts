import { addHousekeeping } from '../../../base/io/housekeeping.ts';
import {
  decodeAttributes,
  decodeFilterQdisc,
  decodeLinkName,
  type FilterQdisc,
  isAboutFloatingAddress,
  NETLINK_NETFILTER,
  Netlink,
  type NetlinkMessage,
  RTM,
} from '../../io/index.ts';
import { legacyLayout } from './iptables.ts';

// Turns the kernel's notifications into events for `HostState`. The numbers are those of linux/rtnetlink.h.
/** RTNLGRP_LINK, NEIGH, TC; IFADDR, ROUTE, RULE and NETCONF of both families. */
const GROUPS = [1, 3, 4, 5, 7, 8, 9, 11, 19, 24, 25];
const TYPES = [
  RTM.NEWLINK,
  RTM.DELLINK,
  RTM.NEWADDR,
  RTM.DELADDR,
  RTM.DELROUTE,
  RTM.DELNEIGH,
  RTM.NEWRULE,
  RTM.DELRULE,
  RTM.DELQDISC,
  RTM.NEWTFILTER,
  RTM.DELTFILTER,
  RTM.NEWNETCONF,
];
const RTMSG_BYTES = 12;
const RTA_OIF = 4;
const NDMSG_STATE_OFFSET = 8;
const NUD_STALE = 0x04;
const NETCONFMSG_BYTES = 4;
const NETCONFA_IFINDEX = 1;

const NFNLGRP_NFTABLES = 7;
/** NFT_MSG_NEWSETELEM, DELSETELEM and NEWGEN: programs such as fail2ban change sets all the time. */
const IGNORED_NFT = new Set([0x0a0c, 0x0a0e, 0x0a0f]);
const LEGACY_POLL_MS = 1000;

export type HostEvent =
  /** `isPart` is set if the event concerns a route, neighbour, filter or setting, and not the link or an address. */
  | { readonly kind: 'link'; readonly index: number; readonly name?: string; isPart?: true }
  /** The qdisc that holds the link's filters was deleted. */
  | { readonly kind: 'qdisc'; readonly index: number; readonly qdisc: FilterQdisc }
  /** `lost`: the kernel has dropped events. */
  | { readonly kind: 'routes' | 'rules' | 'sysctls' | 'firewall' | 'lost' };

function eventOf({ type, body }: NetlinkMessage): HostEvent {
  const index = body.readUInt32LE(4);
  switch (type) {
    case RTM.NEWRULE:
    case RTM.DELRULE:
      return { kind: 'rules' };
    case RTM.NEWNETCONF: {
      // A change has one setting besides the index. A new link has all, and also causes events of its own.
      const settings = decodeAttributes(body, NETCONFMSG_BYTES);
      if (settings.size <= 2) return { kind: 'sysctls' };
      const link = settings.get(NETCONFA_IFINDEX)?.readInt32LE() ?? 0;
      return { kind: 'link', index: link, isPart: true };
    }
    case RTM.NEWLINK:
    case RTM.DELLINK:
      return { kind: 'link', index, name: decodeLinkName(body) };
    case RTM.NEWADDR:
    case RTM.DELADDR:
      return { kind: 'link', index };
    case RTM.DELROUTE: {
      const link = decodeAttributes(body, RTMSG_BYTES).get(RTA_OIF)?.readUInt32LE() ?? 0;
      return { kind: 'link', index: link, isPart: true };
    }
    default: {
      const qdisc = type === RTM.DELQDISC ? decodeFilterQdisc(body) : undefined;
      return qdisc ? { kind: 'qdisc', index, qdisc } : { kind: 'link', index, isPart: true };
    }
  }
}

/** Among more than 128 hosts of one link, the kernel collects such entries all the time. Those of items are permanent. */
function isExpiredNeighbor({ type, body }: NetlinkMessage): boolean {
  return type === RTM.DELNEIGH && body.readUInt16LE(NDMSG_STATE_OFFSET) === NUD_STALE;
}

/** VPNs override the default route with two /1 routes, such as 0.0.0.0/1 and 128.0.0.0/1. */
function isAboutDefaultRoute({ type, body }: NetlinkMessage): boolean {
  return (type === RTM.NEWROUTE || type === RTM.DELROUTE) && body.readUInt8(1) <= 1;
}

/** Reports what may have undone an item. @returns A function that stops it. */
export function watchHost(report: (event: HostEvent) => void): () => void {
  const routing = new Netlink();
  // The kernel drops the other types, so that a busy ARP cache or a BGP daemon does not wake the process.
  routing.acceptOnly(TYPES, RTM.NEWROUTE);
  routing.subscribe(
    GROUPS,
    (message) => {
      if (isAboutFloatingAddress(message) || isExpiredNeighbor(message)) return;
      if (isAboutDefaultRoute(message)) report({ kind: 'routes' });
      if (message.type !== RTM.NEWROUTE) report(eventOf(message));
    },
    () => report({ kind: 'lost' }),
  );
  const stops = [() => routing.close(), watchLegacy(() => report({ kind: 'firewall' }))];
  try {
    const firewall = new Netlink(undefined, NETLINK_NETFILTER);
    stops.push(() => firewall.close());
    firewall.subscribe(
      [NFNLGRP_NFTABLES],
      ({ type }) => IGNORED_NFT.has(type) || report({ kind: 'firewall' }),
      () => report({ kind: 'firewall' }),
    );
  } catch {
    // The kernel has no nftables, or the agent may not change them either.
  }
  return () => {
    for (const stop of stops) stop();
  };
}

/** Polls on the shared timer, and more often on the few hosts that have legacy tables. */
function watchLegacy(onChange: () => void): () => void {
  let layout = legacyLayout();
  let timer: NodeJS.Timeout | undefined;
  const poll = () => {
    const before = layout;
    layout = legacyLayout();
    if (layout !== before) onChange();
    if (layout !== '') timer ??= setInterval(poll, LEGACY_POLL_MS).unref();
  };
  const stop = addHousekeeping(() => timer ?? poll());
  poll();
  return () => {
    stop();
    clearInterval(timer);
  };
}
