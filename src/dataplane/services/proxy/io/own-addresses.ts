import { networkInterfaces } from 'node:os';
import type { OwnAddress } from '../core/bind.ts';

/** Lists the addresses of this host to which a published port can be bound. */
export function listOwnAddresses(): readonly OwnAddress[] {
  return Object.entries(networkInterfaces()).flatMap(([name, addresses = []]) =>
    addresses.map(({ address, family, scopeid }) => {
      // Remove the label of an address, as in `eth0:1`.
      const ifname = name.replace(/:.*/, '');
      const isZoned = family === 'IPv6' && scopeid !== 0;
      return { address: isZoned ? `${address}%${ifname}` : address, ifname };
    }),
  );
}
