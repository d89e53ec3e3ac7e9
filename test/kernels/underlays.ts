// Turns the lab's wire into each kind of underlay, under running agents. Every change lasts until the test ends.
import type { Teardown } from '../e2e/support/process.ts';

export interface Host {
  /** With their prefix lengths: IPv4, then IPv6. */
  readonly cidrs: readonly [string, string];
  readonly address: string;
  /** Runs shell commands in the host's namespace. */
  sh(lines: string): Promise<string>;
}

export interface Site {
  readonly nodes: readonly [Host, Host];
  /** A host on the wire that is not a node. */
  readonly outside: Host;
  /** The name of the namespace with the bridge. */
  readonly wire: string;
}

const moveAddresses = ({ cidrs: [ipv4, ipv6] }: Host, from: string, to: string) => `
  ip address add ${ipv4} dev ${to}; ip address add ${ipv6} dev ${to} nodad
  ip address del ${ipv4} dev ${from}; ip address del ${ipv6} dev ${from}`;

export async function useVlan(t: Teardown, { nodes, outside }: Site): Promise<void> {
  for (const host of [...nodes, outside]) {
    await host.sh(`
      ip link add vlan7 link eth0 up type vlan id 7
      ${moveAddresses(host, 'eth0', 'vlan7')}`);
    t.teardown(() => host.sh(`${moveAddresses(host, 'vlan7', 'eth0')}; ip link del vlan7`));
  }
}

/**
 * Each node gets a second link to the bridge, `eth1`. The bond takes the MAC of `eth0`, which is active.
 *
 * `eth1` has no IPv6. On a host that forwards IPv6, Linux 6.12 would send MLD reports from it for a second, with the bond's
 * MAC. The bridge would then send the node's frames to the backup link, where the bond drops them.
 */
export async function useBond(t: Teardown, { nodes, wire }: Site): Promise<void> {
  for (const [i, host] of nodes.entries()) {
    await host.sh(`
      ip link add eth1 type veth peer name spare${i} netns ${wire}
      sysctl -q net.ipv6.conf.eth1.disable_ipv6=1
      ip -n ${wire} link set spare${i} master br0 up
      ip link add bond0 up type bond mode active-backup miimon 100
      ${moveAddresses(host, 'eth0', 'bond0')}
      ip link set eth0 down; ip link set eth0 master bond0; ip link set eth1 master bond0`);
    t.teardown(() =>
      host.sh(`
        ip link set eth0 nomaster; ip link set eth0 up
        ${moveAddresses(host, 'bond0', 'eth0')}
        ip link del bond0; ip link del eth1`),
    );
  }
}

/** The nodes reach each other through `wg0`; the outside host stays on the wire. The MTU leaves room for full frames. */
export async function useWireGuard(t: Teardown, { nodes }: Site): Promise<void> {
  const keys: string[] = [];
  for (const host of nodes) {
    keys.push(
      await host.sh(`
        ip link add wg0 mtu 1500 up type wireguard
        wg genkey | wg set wg0 listen-port 51820 private-key /dev/fd/0
        wg show wg0 public-key`),
    );
    t.teardown(() => host.sh('ip link del wg0'));
  }
  for (const [i, host] of nodes.entries()) {
    const { address, cidrs } = nodes[1 - i] as Host;
    const endpoint = `[${cidrs[1].split('/')[0]}]:51820`;
    await host.sh(`
      wg set wg0 peer ${keys[1 - i]?.trim()} allowed-ips ${address} endpoint '${endpoint}'
      ip route add ${address} dev wg0 src ${host.address}`);
  }
}
