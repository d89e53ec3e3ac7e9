import type { AddressLink } from '../../../../agent/host/own-links.js';
import type { DetectedProblem } from '../../../../model/problem-codes.js';
import { createProblem } from '../../../../model/problem-texts.js';
import { isPlainWord } from '../index.js';

/** Says why the link with one of this node's addresses carries no packet. */
export function checkLink({ address, name, link, lostCidr }: AddressLink): DetectedProblem[] {
  const fields = { name, address, word: isPlainWord(name) ? name : 'LINK' };
  if (link === undefined) return [createProblem('link_down/gone', fields)];
  // The address is checked last: a link that goes down loses its IPv6 addresses, and DHCP follows the carrier.
  if (!link.isUp) return [createProblem('link_down/down', fields)];
  if (!link.hasCarrier) return [createProblem('link_down/no_carrier', fields)];
  if (lostCidr === undefined) return [];
  return [createProblem('link_down/no_address', { ...fields, lostCidr })];
}
