/** Gives a node of 0.8 or older its home: the interface whose address it advertises (`agent/host/home-address.ts`). */
import { findHome, type HostAddress, interfaceOf, isReachable } from '../agent/host/addresses.ts';
import { soleOn, usableAddresses } from '../agent/host/home-address.ts';
import type { SavedSwarm } from '../agent/host/state-file.ts';
import { isShoalLink } from '../dataplane/host/index.ts';

type Home = NonNullable<SavedSwarm['home']>;

export interface HomelessSwarm extends SavedSwarm {
  /** The other interfaces that had an address when the node joined. The operator has passed them over. */
  readonly otherInterfaces?: readonly string[] | undefined;
}

export interface HomeFacts {
  readonly addresses: readonly HostAddress[];
  /** The names of all interfaces, also of those without an address. */
  readonly links: readonly string[];
  readonly uplinks: readonly string[];
  /** Returns the interfaces by which packets from the advertised address leave for other nodes and the internet. */
  findExits(): readonly string[];
}

/** An interface that the operator has passed over is never chosen. */
export function inferHome(homeless: HomelessSwarm, facts: HomeFacts): SavedSwarm {
  const { otherInterfaces: passedOver = [], ...saved } = homeless;
  if (saved.home !== undefined || saved.advertiseGiven === true) return saved;
  const isExplicit = passedOver.length > 0 || saved.listen.address === saved.advertise.address;
  const present = findHome(saved, facts.addresses, isExplicit);
  if (present !== undefined)
    return { ...saved, home: correctHome(present, saved, passedOver, facts) };
  const interfaceName = guessInterface(saved, passedOver, facts);
  const { dataPathAddress, advertise } = saved;
  const dataPathInterface =
    dataPathAddress !== advertise.address && interfaceOf(dataPathAddress, facts.addresses);
  const home = { interfaceName, address: advertise.address, isExplicit };
  return { ...saved, home: { ...home, ...(dataPathInterface && { dataPathInterface }) } };
}

/**
 * Those releases may have replaced the address by that of a modem or VPN, and kept no record. That is taken to have
 * happened if the node is on a backup uplink, or if all its packets leave by one other interface.
 */
function correctHome(
  present: Home,
  saved: SavedSwarm,
  passedOver: readonly string[],
  { addresses, uplinks, findExits }: HomeFacts,
): Home {
  const usable = usableAddresses(saved, addresses);
  const isReplaceable =
    saved.listen.address !== present.address &&
    usable.some(({ address }) => address === present.address);
  if (!isReplaceable) return present;
  const exits = findExits();
  const routed = exits.length === 1 ? soleOn(exits[0], usable)?.interfaceName : undefined;
  const interfaceName = (uplinks.includes(present.interfaceName) ? uplinks : [routed]).find(
    (name) => name !== undefined && !passedOver.includes(name),
  );
  if (interfaceName === undefined || interfaceName === present.interfaceName) return present;
  // The present address becomes a stand-in. The home's own is unknown.
  return { ...present, interfaceName, address: '' };
}

/**
 * The advertised address is missing, because the network is not up yet or has changed.
 *
 * @returns An empty name if several interfaces qualify. The node then finds its home when the address returns.
 */
function guessInterface(
  saved: SavedSwarm,
  passedOver: readonly string[],
  { addresses, links, uplinks }: HomeFacts,
): string {
  const isCandidate = (name: string) =>
    !passedOver.includes(name) &&
    !isShoalLink(name) &&
    !name.startsWith('veth') &&
    isReachable({ interfaceName: name, loopback: name === 'lo', address: '' });
  const [preferred] = uplinks;
  if (preferred !== undefined && isCandidate(preferred)) return preferred;
  const withAddress = usableAddresses(saved, addresses).map(({ interfaceName }) => interfaceName);
  // Without a choice by the operator, a lone address is a stand-in anyway, and may be that of a modem.
  const lists = passedOver.length > 0 ? [links, withAddress] : [links];
  const sole = lists.map((names) => [...new Set(names.filter(isCandidate))]);
  return sole.find(({ length }) => length === 1)?.[0] ?? '';
}
