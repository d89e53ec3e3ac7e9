import type { AddressLink } from '../../../../agent/host/own-links.js';
import { isPlainWord, type Notice } from '../index.js';
import { createNotice } from './host-notices.js';

/** Says why the link with one of this node's addresses carries no packet. */
export function checkLink({ address, name, link, lostCidr }: AddressLink): Notice[] {
  const word = isPlainWord(name) ? name : 'LINK';
  const subject = `the link ${name}, with this node's address ${address},`;
  const notice = (text: string, remedy: string) => [createNotice('link_down', text, remedy)];
  if (link === undefined)
    return notice(
      `${subject} no longer exists`,
      `plug the device in again, or start the program that creates ${word}`,
    );
  // The address is checked last: a link that goes down loses its IPv6 addresses, and DHCP follows the carrier.
  if (!link.isUp) return notice(`${subject} is down`, `run 'ip link set ${word} up' on that node`);
  if (!link.hasCarrier)
    return notice(
      `${subject} has no carrier`,
      `check the cable and the switch's port; 'ip link show ${word}' on that node shows the state`,
    );
  if (lostCidr === undefined) return [];
  return notice(
    `the link ${name} has lost this node's address ${address}`,
    `renew the DHCP lease, or run 'ip address add ${lostCidr} dev ${word}' on that node`,
  );
}
