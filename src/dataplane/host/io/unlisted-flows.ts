import ipaddr from 'ipaddr.js';
import { queryNftSet } from '../../io/index.ts';
import { REACH_TABLE, UNLISTED_MS, unlistedSetOf } from '../core/reach-items.ts';

const IPPROTO_TCP = 6;

/** Reads a service's sets of `reachItems`. They start empty whenever the table is replaced. */
export function listUnlistedFlows(service: string) {
  return Object.entries({ ip: 4, ip6: 16 }).flatMap(([family, bytes]) =>
    (queryNftSet('inet', REACH_TABLE, unlistedSetOf(service, family)) ?? []).map(
      ({ key, expiresMs }) => ({
        address: ipaddr.fromByteArray([...key.subarray(0, bytes)]).toString(),
        protocol: key[bytes] === IPPROTO_TCP ? ('tcp' as const) : ('udp' as const),
        port: key.readUInt16BE(bytes + 4),
        ageMs: UNLISTED_MS - expiresMs,
      }),
    ),
  );
}
