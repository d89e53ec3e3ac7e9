import { INGRESS_IFNAME } from '../dataplane/host/index.ts';
import { configureLink } from '../dataplane/io/index.ts';
import { openGuestLinks } from './guests/io/guest-links.ts';
import type { LinkRow } from './rows.ts';

/** Frames queued in a TAP while the packet thread is busy. */
const TRANSMIT_QUEUE_FRAMES = 1000;

export const isIngressLink = ({ netns, name }: LinkRow): boolean =>
  netns === undefined && name === INGRESS_IFNAME;

/** Omits the host's IPv4 address on the ingress network, which `IngressRouting` keeps out of the host's routing. */
export const assignedAddresses = (link: LinkRow): readonly string[] =>
  isIngressLink(link) ? link.addresses.filter((cidr) => cidr.includes(':')) : link.addresses;

/** Gives an interface its addresses, and brings it up. */
export async function configureInterface(row: LinkRow): Promise<void> {
  const { netns, netnsId: _, guest, ...link } = row;
  if (guest) await openGuestLinks(guest);
  const addresses = assignedAddresses(row);
  return configureLink(netns, { ...link, addresses, transmitQueueLength: TRANSMIT_QUEUE_FRAMES });
}
