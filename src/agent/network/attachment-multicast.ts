import { errorMessage } from '../../base/error.ts';
import { firewallFailureLevel } from '../../dataplane/host/index.ts';
import { addMulticastLink, routeMulticast } from '../../dataplane/io/index.ts';
import type { Log } from '../host/log.ts';
import type { Attachment } from './attachment.ts';

/**
 * Updates the multicast routes of an attachment's namespace. The host's own routes stay untouched, and a gateway's router
 * runs no programs. Best effort: after a failure, programs that name the interface still reach the overlay.
 */
export async function followMulticast(
  { netns, saved, assigned }: Attachment,
  change: 'added' | 'removed',
  log: Log,
): Promise<void> {
  if (netns === undefined || assigned?.purpose === 'gateway') return;
  try {
    await (change === 'added' ? addMulticastLink(netns, saved.ifname) : routeMulticast(netns));
  } catch (error) {
    const detail = { attachment: saved.id, error: errorMessage(error) };
    log[await firewallFailureLevel()](detail, 'multicast not routed to the overlay');
  }
}
