import ipaddr from 'ipaddr.js';
import { NAME_SERVER_ADDRESS } from '../../../model/resolv-conf.js';

/** The same limit as in the C library (`MAXNS`). */
export const UPSTREAMS_MAX = 3;

/** Reads the name servers of a `resolv.conf`, resolv.conf(5). IPv6 addresses may have a zone (`fe80::1%eth0`). */
export function parseUpstreams(resolvConf: string): readonly string[] {
  return usableUpstreams(
    resolvConf.split('\n').flatMap((line) => /^\s*nameserver\s+(\S+)/.exec(line)?.[1] ?? []),
  );
}

/** Leaves out the resolver's own address, to avoid a loop. */
export function usableUpstreams(addresses: readonly string[]): readonly string[] {
  return [...new Set(addresses)]
    .filter((one) => ipaddr.isValid(one) && ipaddr.process(one).toString() !== NAME_SERVER_ADDRESS)
    .slice(0, UPSTREAMS_MAX);
}
