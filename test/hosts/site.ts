/**
 *   outside ── router ──┬── host ── inside
 *                       └── peer
 *
 * `host` gets the setup under test, and `peer` is a plain second node. The router sends packets for `inside` to `host`,
 * as a hostile neighbour would.
 */
import type { Teardown } from '../e2e/support/process.ts';
import { Host } from './host.ts';
import { startServer } from './traffic.ts';

/** An IPv4 and an IPv6 address. */
export type Addresses = readonly [string, string];

export const ROUTER: Addresses = ['192.0.2.254', '2001:db8:1::fe'];
export const HOST: Addresses = ['192.0.2.1', '2001:db8:1::1'];
export const PEER: Addresses = ['192.0.2.2', '2001:db8:1::2'];
export const OUTSIDE: Addresses = ['198.51.100.9', '2001:db8:2::9'];
export const INSIDE: Addresses = ['10.77.0.2', '2001:db8:3::2'];
export const ROUTER_OUTSIDE: Addresses = ['198.51.100.254', '2001:db8:2::fe'];
export const HOST_INSIDE: Addresses = ['10.77.0.1', '2001:db8:3::1'];

export interface Site {
  readonly t: Teardown;
  readonly router: Host;
  readonly host: Host;
  readonly peer: Host;
  readonly outside: Host;
  readonly inside: Host;
}

/** A script that gives a link its addresses, and the host its default routes. */
export function configure(link: string, [own4, own6]: Addresses, gateways?: Addresses): string {
  return [
    `ip address add ${own4}/24 dev ${link}`,
    `ip address add ${own6}/64 dev ${link}`,
    ...(gateways ?? []).map((gateway) => `ip route add default via ${gateway} dev ${link}`),
    '',
  ].join('\n');
}

/** The link `eth0` of `host` has no address yet. */
export async function buildSite(t: Teardown, hasCgroups: boolean): Promise<Site> {
  const [router, host, peer, outside, inside] = await Promise.all([
    Host.boot(t, 'router'),
    Host.boot(t, 'host', hasCgroups),
    Host.boot(t, 'peer'),
    Host.boot(t, 'outside'),
    Host.boot(t, 'inside'),
  ]);
  await Promise.all([
    host.connect('eth0', router, 'host'),
    peer.connect('eth0', router, 'peer'),
    outside.connect('eth0', router, 'outside'),
    inside.connect('eth0', host, 'eth1'),
  ]);
  await Promise.all([
    router.sh(`sysctl -qw net.ipv4.ip_forward=1 net.ipv6.conf.all.forwarding=1
      ip link add lan up address 02:00:00:00:00:fe type bridge mcast_snooping 0
      ip link set host master lan; ip link set peer master lan
      ${configure('lan', ROUTER)} ${configure('outside', ROUTER_OUTSIDE)}
      ip route add ${INSIDE[0]} via ${HOST[0]}; ip route add ${INSIDE[1]} via ${HOST[1]}`),
    host.sh(configure('eth1', HOST_INSIDE)),
    peer.sh(configure('eth0', PEER, ROUTER)),
    // A proxy cannot keep a client's port that one of its node's own sockets has, so the range avoids theirs.
    outside.sh(`${configure('eth0', OUTSIDE, ROUTER_OUTSIDE)}
      sysctl -qw net.ipv4.ip_local_port_range='10000 19999'`),
    inside.sh(configure('eth0', INSIDE, HOST_INSIDE)),
    startServer(outside, 'outside'),
    startServer(inside, 'inside'),
    startServer(host, 'host'),
  ]);
  return { t, router, host, peer, outside, inside };
}
