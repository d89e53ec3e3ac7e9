import { OTHER_ADDRESSES_MAX } from '../../model/other-addresses.ts';
import { type HostAddress, interfaceOf, isReachable, type NodeAddresses } from './addresses.ts';
import { onLinkTest } from './interfaces.ts';

export interface ListedUplinks {
  readonly uplinks?: readonly string[];
  readonly meteredUplinks?: readonly string[];
}

/**
 * Returns the addresses at which peers may try this node if the advertised one does not reply.
 *
 * @param excluded Interfaces that lead to overlays, and the backup uplinks, which peers must not load.
 */
export function chooseOfferedAddresses(
  { advertise, dataPathAddress }: Pick<NodeAddresses, 'advertise' | 'dataPathAddress'>,
  host: readonly HostAddress[],
  excluded: ReadonlySet<string>,
): string[] {
  // The operator has said which network carries which traffic.
  if (dataPathAddress !== advertise.address) return [];
  const isV6 = dataPathAddress.includes(':');
  const usable = host.filter(
    (one) =>
      isReachable(one) &&
      one.address.includes(':') === isV6 &&
      one.address !== dataPathAddress &&
      !excluded.has(one.interfaceName),
  );
  // Temporary IPv6 addresses change daily, and each change is a write to the store. Linux lists the oldest last.
  const isOldest = ({ interfaceName }: HostAddress, index: number) =>
    interfaceName !== interfaceOf(dataPathAddress, host) &&
    index === usable.findLastIndex((one) => one.interfaceName === interfaceName);
  return (isV6 ? usable.filter(isOldest) : usable)
    .map(({ address }) => address)
    .slice(0, OTHER_ADDRESSES_MAX);
}

/** Returns the uplinks that carry nothing while the first one works, or that cost money. */
export function backupsOf({ uplinks = [], meteredUplinks = [] }: ListedUplinks): string[] {
  return [...uplinks.slice(1), ...meteredUplinks];
}

/**
 * @returns A function that lists the addresses of a peer that this node may try. The SIMs of one private APN share a
 *   subnet, which the host would reach through its backup whichever uplink is active.
 */
export function usableAddressFinder(
  listed: ListedUplinks,
): (peer: { readonly otherAddresses?: readonly string[] }) => string[] {
  const backups = backupsOf(listed);
  const isOnBackup = backups.length > 0 ? onLinkTest(backups) : () => false;
  return ({ otherAddresses = [] }) => otherAddresses.filter((address) => !isOnBackup(address));
}
