import ipaddr from 'ipaddr.js';
import { queryNftSet } from '../../io/index.js';
import { REACH_TABLE, UNLISTED_MS, unlistedSetOf } from '../core/reach-items.js';

const IPPROTO_TCP = 6;

/** A task has sent packets there that no rule of `shoal.reach` allows, the last one `ageMs` ago. */
export interface UnlistedFlow {
  readonly address: string;
  readonly protocol: 'tcp' | 'udp';
  readonly port: number;
  readonly ageMs: number;
}

/** Reads a service's sets of `reachItems`. They start empty whenever the table is replaced. */
export function listUnlistedFlows(service: string): UnlistedFlow[] {
  return Object.entries({ ip: 4, ip6: 16 }).flatMap(([family, bytes]) =>
    (queryNftSet('inet', REACH_TABLE, unlistedSetOf(service, family)) ?? []).map(
      ({ key, expiresMs }) => ({
        address: ipaddr.fromByteArray([...key.subarray(0, bytes)]).toString(),
        protocol: key[bytes] === IPPROTO_TCP ? 'tcp' : 'udp',
        port: key.readUInt16BE(bytes + 4),
        ageMs: UNLISTED_MS - expiresMs,
      }),
    ),
  );
}
