import { execFileSync } from 'node:child_process';
import { networkInterfaces } from 'node:os';
import ipaddr from 'ipaddr.js';
import { EGRESS_BRIDGE } from '../../dataplane/io/index.js';
import type { HostAddress } from './addresses.js';

/** The host's own interface in the ingress network. */
export const INGRESS_IFNAME = 'shoal-ingress';

/**
 * Addresses of this host (the agent's network namespace), without those of interfaces that the agent made:
 * other hosts cannot reach them. Such interfaces may be left over from an agent that was killed.
 */
export function hostAddresses(interfaces = networkInterfaces()): readonly HostAddress[] {
  const usable = Object.entries(interfaces).filter(
    ([name]) => name !== EGRESS_BRIDGE && name !== INGRESS_IFNAME,
  );
  return usable.flatMap(([interfaceName, addresses]) =>
    (addresses ?? []).map(({ address, family, internal }) => ({
      interfaceName,
      address,
      family,
      loopback: internal,
    })),
  );
}

/** The addresses that this host can send VXLAN datagrams from. */
export function ownAddresses(): readonly string[] {
  return hostAddresses()
    .map(({ address }) => address)
    .filter((address) => !address.startsWith('fe80:'));
}

/** @returns A test whether an address is in one of the present subnets of this host. */
export function onLinkTest(): (address: string) => boolean {
  const subnets = Object.values(networkInterfaces())
    .flatMap((addresses) => addresses ?? [])
    .flatMap(({ cidr }) => (cidr === null ? [] : [ipaddr.parseCIDR(cidr)]));
  return (address) =>
    ipaddr.isValid(address) && ipaddr.subnetMatch(ipaddr.parse(address), { subnets }) === 'subnets';
}

const UNDERLAY_MTU_DEFAULT = 1500;

/** MTU of the interface with this address; 1500 if unknown. */
export function underlayMtuBytes(address: string): number {
  const name = hostAddresses().find((a) => a.address === address)?.interfaceName;
  if (name === undefined) return UNDERLAY_MTU_DEFAULT;
  try {
    // /sys/class/net shows the namespace in which /sys was mounted, not necessarily the agent's.
    const text = execFileSync('ip', ['-j', 'link', 'show', 'dev', name], { encoding: 'utf8' });
    const [link] = JSON.parse(text) as { mtu?: number }[];
    return link?.mtu ?? UNDERLAY_MTU_DEFAULT;
  } catch {
    return UNDERLAY_MTU_DEFAULT;
  }
}
