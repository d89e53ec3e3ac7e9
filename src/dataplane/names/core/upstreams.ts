import ipaddr from 'ipaddr.js';

/** The same limit as in the C library (`MAXNS`). */
export const UPSTREAMS_MAX = 3;

/** Address of the name server in every namespace; excluded from the upstream servers to avoid a loop. */
export const NAME_SERVER_ADDRESS = '127.0.0.11';

/** Reads the name servers of a `resolv.conf`, resolv.conf(5). IPv6 addresses may have a zone (`fe80::1%eth0`). */
export function parseUpstreams(resolvConf: string): readonly string[] {
  return usableUpstreams(
    resolvConf.split('\n').flatMap((line) => /^\s*nameserver\s+(\S+)/.exec(line)?.[1] ?? []),
  );
}

export function usableUpstreams(addresses: readonly string[]): readonly string[] {
  return [...new Set(addresses)]
    .filter((one) => ipaddr.isValid(one) && ipaddr.process(one).toString() !== NAME_SERVER_ADDRESS)
    .slice(0, UPSTREAMS_MAX);
}
