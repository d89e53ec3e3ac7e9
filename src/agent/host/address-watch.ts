import { networkInterfaces } from 'node:os';
import { isDeepStrictEqual } from 'node:util';
import { attempt } from '../../base/attempt.ts';
import type { Logger } from '../../base/logger.ts';
import { watchAddresses } from '../../dataplane/io/index.ts';
import { followAddresses, type NodeAddresses } from './addresses.ts';
import { isAtHome, lacksAddress, updateAddresses } from './home-address.ts';
import { hostAddresses } from './interfaces.ts';
import type { StateFile } from './state-file.ts';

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
    // An old list would hide the change, and no second event follows.
    const listed = attempt(networkInterfaces);
    if (listed === undefined) return checkIn(POLL_MS);
    const host = hostAddresses(listed);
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

export interface HomeWait {
  readonly state: Pick<StateFile, 'swarm'>;
  readonly log: Logger;
  readonly uplinks: readonly string[];
  /** The host lacked the advertised address when the node began to connect. */
  readonly wasMissing: boolean;
  onReady(): void;
}

/**
 * Calls `onReady` once the host has the address that was missing, or a better one than the advertised.
 *
 * @returns A function that stops it.
 */
export function awaitHomeAddress(options: HomeWait): () => void {
  const { state, log, uplinks } = options;
  const saved = state.swarm;
  if (saved === undefined) return () => {};
  const { address } = saved.advertise;
  const wasMissing = options.wasMissing || lacksAddress(saved, hostAddresses());
  if (wasMissing) log.warn({ address }, 'advertised address missing: waiting for the network');
  if (!wasMissing && isAtHome(saved, uplinks)) return () => {};
  const timer = setInterval(() => {
    const [now, host] = [state.swarm, attempt(hostAddresses)];
    if (now === undefined || host === undefined) return;
    const next = updateAddresses(now, host, uplinks);
    if (lacksAddress(next, host)) return;
    if (!wasMissing && next.advertise.address === now.advertise.address) return;
    clearInterval(timer);
    options.onReady();
  }, POLL_MS).unref();
  return () => clearInterval(timer);
}
