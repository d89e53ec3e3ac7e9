import { isDeepStrictEqual } from 'node:util';
import type { Logger } from '../../base/logger.js';
import { watchAddresses } from '../../dataplane/io/index.js';
import { followAddresses, type NodeAddresses } from './addresses.js';
import { hostAddresses } from './interfaces.js';

/** Time for a DHCP client to add the new address and its routes. */
const SETTLE_MS = 100;
/** A missing address is polled for, because one that is added without carrier appears later without a notification. */
const POLL_MS = 1_000;

/** Calls `onMove` each time the host replaces an address of the node. @returns A function that stops it. */
export function watchNodeAddresses(
  initial: NodeAddresses,
  log: Logger,
  onMove: (addresses: NodeAddresses) => void,
): () => void {
  let current = initial;
  let before = hostAddresses();
  let isMissing = false;
  let timer: NodeJS.Timeout | undefined;
  const checkIn = (delayMs: number) => {
    clearTimeout(timer);
    timer = setTimeout(check, delayMs).unref();
  };
  const check = () => {
    const host = hostAddresses();
    const next = followAddresses(current, before, host);
    if (next === undefined && !isMissing)
      log.warn(
        { address: current.advertise.address },
        'advertised address missing: waiting for the network',
      );
    isMissing = next === undefined;
    if (next === undefined) return checkIn(POLL_MS);
    if (isDeepStrictEqual(next, current)) return;
    current = next;
    before = host;
    onMove(next);
  };
  const unwatch = watchAddresses(() => checkIn(SETTLE_MS));
  return () => {
    unwatch();
    clearTimeout(timer);
  };
}
