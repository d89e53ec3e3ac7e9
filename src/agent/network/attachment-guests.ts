/** The steps of attaching that apply only to a virtual machine. */
import { isInSubnet, withoutPrefix } from '../../base/ip-address.ts';
import { assertUsableTap } from '../../data-process/guests/io/guest-links.ts';
import { guestPortName } from '../../data-process/guests/model/guest.ts';
import { invalidRequest } from '../../model/swarm-error.ts';
import type { AttachmentObject, NetworkObject } from '../../model/swarm-model.ts';
import { type Attachment, matches } from './attachment.ts';

interface Network {
  readonly name: string;
  readonly subnets: readonly Pick<NetworkObject['subnets'][number], 'subnet' | 'gateway'>[];
}

export async function checkGuestRequest(
  tap: string,
  network: Network,
  attachments: readonly Attachment[],
): Promise<void> {
  const existing = attachments.find((one) => matches(one, { tap }));
  if (existing !== undefined)
    throw invalidRequest(
      `TAP ${tap} is already attached to ${existing.saved.networkName}: use one TAP for each network`,
    );
  if (network.subnets.every(({ subnet }) => subnet.includes(':')))
    throw invalidRequest(
      `network ${network.name} has no IPv4 subnet, which a guest needs for DHCP and DNS: use a dual-stack network`,
    );
  await assertUsableTap(tap);
}

export function guestFieldsOf(
  { id, addresses }: Pick<AttachmentObject, 'id' | 'addresses'>,
  { subnets }: Network,
) {
  const gateways = subnets
    .filter(({ subnet }) => addresses.some((cidr) => isInSubnet(withoutPrefix(cidr), subnet)))
    .map(({ subnet, gateway }) => `${gateway}/${subnet.split('/')[1]}`);
  return { ifname: guestPortName(id), gateways };
}
