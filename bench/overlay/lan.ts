import { addNetns } from '../../test/support/netns.ts';
import { joinByVeth } from '../support/wire.ts';

export const LAN = { prefix: '10.89.0.0/24', link: 'lan0', device: '10.89.0.2' } as const;

/**
 * Creates the namespace `server` on a LAN behind a gateway host. It has no route to the overlay, so it can reply only
 * to masqueraded packets. The link keeps its offloads on every wire, because any NIC segments plain TCP.
 */
export function addLanDevice(gateway: string, server: string) {
  addNetns(server);
  joinByVeth(
    { netns: gateway, device: LAN.link, address: '10.89.0.1/24' },
    { netns: server, device: 'eth0', address: `${LAN.device}/24` },
  );
  return { server, serverAddress: LAN.device };
}
