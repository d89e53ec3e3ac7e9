import { setTimeout as delay } from 'node:timers/promises';
import { startIn } from '../../test/support/run.ts';
import type { Endpoint } from './shoal-path.ts';

export const MULTICAST_RECEIVERS = 3;

const GROUP = '239.93.0.1';
const PORT = '5302';
/** The network's limit counts a smaller frame as this size too. */
const DATAGRAM_BYTES = '1000';
const JOIN_MS = 150;
const FIRST_RATE = 50_000;
const TRIALS = 5;

/** Sends `rate` datagrams a second. @returns The rate at the slowest receiver, or undefined if one misses a datagram. */
async function sendAt(
  [sender, ...receivers]: readonly Endpoint[],
  tool: string,
  seconds: number,
  rate: number,
): Promise<number | undefined> {
  const start = async ({ netns, address }: Endpoint, mode: string, ...rest: string[]) => {
    const argv = [tool, mode, GROUP, PORT, address, ...rest];
    const { done } = startIn(netns, (seconds + 10) * 1000, ...argv);
    return JSON.parse(await done) as { packets: number; spanNs: number };
  };
  const [sent, ...received] = await Promise.all([
    delay(JOIN_MS).then(() =>
      start(sender as Endpoint, 'publish', DATAGRAM_BYTES, String(seconds), String(rate)),
    ),
    ...receivers.map((receiver) => start(receiver, 'subscribe', String(seconds + 2))),
  ]);
  if (received.some(({ packets }) => packets !== sent.packets)) return undefined;
  // Buffers can hide an overload for a short time, but the last datagram then arrives late.
  return sent.packets / Math.max(seconds, ...received.map(({ spanNs }) => spanNs / 1e9));
}

/** Searches the highest rate at which the first endpoint reaches all others without loss, as in RFC 2544 §26.1. */
export async function findLosslessRate(
  endpoints: readonly Endpoint[],
  tool: string,
  seconds: number,
): Promise<number> {
  let [best, low, high] = [0, 0, Number.POSITIVE_INFINITY];
  for (let trial = 0, rate = FIRST_RATE; trial < TRIALS; trial++) {
    const delivered = await sendAt(endpoints, tool, seconds, rate);
    if (delivered === undefined) high = rate;
    else [best, low] = [Math.max(best, delivered), rate];
    rate = Math.min(2 * rate, (low + high) / 2);
  }
  return best;
}
