import ipaddr from 'ipaddr.js';
import { NAME_SERVER_ADDRESS } from '../../../model/resolv-conf.ts';

/** The same limit as in the C library (`MAXNS`). */
export const UPSTREAMS_MAX = 3;

/** Reads the name servers of a `resolv.conf`, resolv.conf(5). IPv6 addresses may have a zone (`fe80::1%eth0`). */
export function parseUpstreams(resolvConf: string): readonly string[] {
  return usableUpstreams(
    resolvConf.split('\n').flatMap((line) => /^\s*nameserver\s+(\S+)/.exec(line)?.[1] ?? []),
  );
}

/** ipaddr.js rejects zones such as `br-lan` and `eth0.100`. */
const withoutZone = (address: string) =>
  address.includes(':') ? address.replace(/%[\w.-]{1,15}$/, '') : address;

/** Leaves out the resolver's own address, to avoid a loop. */
export function usableUpstreams(addresses: readonly string[]): readonly string[] {
  return new Set(addresses)
    .values()
    .filter((one) => ipaddr.isValid(withoutZone(one)))
    .filter((one) => ipaddr.process(withoutZone(one)).toString() !== NAME_SERVER_ADDRESS)
    .toArray()
    .slice(0, UPSTREAMS_MAX);
}

/**
 * Returns whether a task needs the forwarder to reach this name server. The task has its own loopback and links, may
 * have no IPv6 egress, and meets the input firewall at the host's own addresses.
 */
export function needsForwarder(upstream: string, hostAddresses: readonly string[]): boolean {
  if (upstream.includes(':') || hostAddresses.includes(upstream)) return true;
  return ['loopback', 'unspecified'].includes(ipaddr.parse(upstream).range());
}
