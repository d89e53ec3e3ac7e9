import { isIP } from 'node:net';
import type { HostPort } from '../../base/host-port.ts';
import { ROUND_TRIP_MS_MAX } from '../../base/io/dial-host.ts';
import { dialPeer } from '../../base/io/dial-peer.ts';
import { type AddressOptions, type NodeAddresses, resolveAddresses } from './addresses.ts';
import { hostAddresses } from './interfaces.ts';

/** Allows for a lookup and a handshake. */
const CONNECT_MS_MAX = 2.5 * ROUND_TRIP_MS_MAX;

/**
 * The addresses of a joining node, in the other family if that is the one in which it reaches the managers. An address
 * that the operator has named stays.
 *
 * @param managers In order of preference.
 */
export async function inWorkingFamily(
  options: AddressOptions,
  chosen: NodeAddresses,
  managers: readonly HostPort[],
): Promise<NodeAddresses> {
  const { address } = chosen.advertise;
  const isNamed = options.advertiseAddress !== '' || chosen.listen.address === address;
  if (isNamed || managers.every((manager) => isIP(manager.address) === isIP(address)))
    return chosen;
  for await (const source of managers.map(sourceAddressTo)) {
    if (source === undefined) continue;
    if (isIP(source) === isIP(address)) break;
    const other = resolveAddresses({ ...options, advertiseAddress: source }, hostAddresses());
    return { ...other, ...(other.home && { home: { ...other.home, isExplicit: false } }) };
  }
  return chosen;
}

/** `undefined` if no connection opens. */
async function sourceAddressTo(manager: HostPort): Promise<string | undefined> {
  const signal = AbortSignal.timeout(CONNECT_MS_MAX);
  const socket = await dialPeer(manager, { signal }).catch(() => undefined);
  const source = socket?.localAddress;
  socket?.destroy();
  return source;
}
