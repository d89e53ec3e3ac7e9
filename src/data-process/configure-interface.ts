import { configureLink } from '../dataplane/io/index.js';
import type { LinkRow } from './rows.js';

/** Frames queued in a TAP while the packet thread is busy. */
const TRANSMIT_QUEUE_FRAMES = 1000;

/** Gives an interface its addresses, and brings it up. */
export function configureInterface({ netns, netnsId: _, ...link }: LinkRow): Promise<void> {
  return configureLink(netns, { ...link, transmitQueueLength: TRANSMIT_QUEUE_FRAMES });
}
