/**
 * Decides which address a node advertises after a start, when interfaces come up in any order.
 *
 * The node remembers its *home*: the interface that it advertised when it joined. While that has no address, another
 * one may stand in, so that a host with new hardware or a new network keeps working. The home is not forgotten then.
 */
import { isDeepStrictEqual } from 'node:util';
import ipaddr from 'ipaddr.js';
import { type HostAddress, interfaceOf, isReachable } from './addresses.ts';
import type { SavedSwarm } from './state-file.ts';

type Home = NonNullable<SavedSwarm['home']>;

/** Whether the node advertises an address of this host that is not configured at present. */
export function lacksAddress(saved: SavedSwarm, host: readonly HostAddress[]): boolean {
  return saved.advertiseGiven !== true && interfaceOf(saved.advertise.address, host) === undefined;
}

/** Whether no interface that comes up later would be a better one to advertise. */
export function isAtHome({ home, advertise }: SavedSwarm, uplinks: readonly string[]): boolean {
  if (home === undefined) return true;
  return home.address === advertise.address && betterUplinks(home, uplinks).length === 0;
}

/**
 * Applies the host's present addresses. Among several candidates only the operator can choose, so the address stays.
 *
 * @returns `saved` if nothing changes.
 */
export function updateAddresses(
  saved: SavedSwarm,
  host: readonly HostAddress[],
  uplinks: readonly string[] = [],
): SavedSwarm {
  if (saved.advertiseGiven === true || saved.home === undefined) return saved;
  const usable = usableAddresses(saved, host);
  const found = locateHome(saved.home, host, usable, uplinks);
  const home = { ...saved.home, ...found };
  const standIn = lacksAddress(saved, host) ? findStandIn(home, usable, uplinks) : undefined;
  const { address } = found ?? standIn ?? saved.advertise;
  const next = withAddress({ ...saved, home }, address, host);
  return isDeepStrictEqual(next, saved) ? saved : next;
}

export function usableAddresses(
  { advertise }: SavedSwarm,
  host: readonly HostAddress[],
): HostAddress[] {
  const family = advertise.address.includes(':') ? 'IPv6' : 'IPv4';
  return host.filter((one) => isReachable(one) && one.family === family);
}

const sole = (addresses: readonly HostAddress[]) =>
  addresses.length === 1 ? addresses[0] : undefined;

export const soleOn = (name: string | undefined, addresses: readonly HostAddress[]) =>
  sole(addresses.filter(({ interfaceName }) => interfaceName === name));

/** A node that joined through a backup uplink moves to a preferred one. */
function betterUplinks({ interfaceName, isExplicit }: Home, uplinks: readonly string[]): string[] {
  return isExplicit ? [] : uplinks.slice(0, Math.max(0, uplinks.indexOf(interfaceName)));
}

function locateHome(
  home: Home,
  host: readonly HostAddress[],
  usable: readonly HostAddress[],
  uplinks: readonly string[],
): Pick<Home, 'interfaceName' | 'address'> | undefined {
  const holders = host.filter(({ address }) => address === home.address);
  const found = [
    ...betterUplinks(home, uplinks).map((name) => soleOn(name, usable)),
    soleOn(home.interfaceName, holders),
    holders[0],
    soleOn(home.interfaceName, usable),
  ].find((one) => one !== undefined);
  return found && { interfaceName: found.interfaceName, address: found.address };
}

/** A node stays in the subnet that its operator chose. One with uplinks fails over without a new address. */
function findStandIn(
  home: Home,
  usable: readonly HostAddress[],
  uplinks: readonly string[],
): HostAddress | undefined {
  const neighbour = sole(usable.filter((one) => isInSubnet(home.address, one)));
  if (home.isExplicit || uplinks.includes(home.interfaceName)) return neighbour;
  return neighbour ?? sole(usable);
}

function isInSubnet(address: string, { cidr }: HostAddress): boolean {
  if (cidr === undefined || !ipaddr.isValid(address)) return false;
  return ipaddr.subnetMatch(ipaddr.parse(address), { own: ipaddr.parseCIDR(cidr) }) === 'own';
}

/** The listen and data path addresses follow if they were the advertised one. */
function withAddress(saved: SavedSwarm, address: string, host: readonly HostAddress[]): SavedSwarm {
  const { listen, advertise } = saved;
  return {
    ...saved,
    listen: listen.address === advertise.address ? { ...listen, address } : listen,
    advertise: { ...advertise, address },
    dataPathAddress: chooseDataPathAddress(saved, address, host),
  };
}

function chooseDataPathAddress(
  saved: SavedSwarm,
  advertised: string,
  host: readonly HostAddress[],
): string {
  const { dataPathAddress: address, advertise, home } = saved;
  const own = home?.dataPathInterface;
  if (own === undefined && address === advertise.address) return advertised;
  if (interfaceOf(address, host) !== undefined) return address;
  return soleOn(own, usableAddresses(saved, host))?.address ?? address;
}
