/** Two nodes of a site use their own network, whatever is down outside it. */
import { formatTime } from '../../life/checkers.ts';
import { NEIGHBOURS, type NodeName } from '../names.ts';
import { type Finding, type Observations, overlaps, type Period } from '../observations.ts';
import { RECOVERY_MS_MAX, stopsTasks } from './outages.ts';

/** A search for a path's MTU may send a few probes of the marked size. One download takes over twenty such packets. */
const PROBES_MAX = 4;
/** Endpoint records need a small part of this, and the neighbours' downloads three times as much. */
const TUNNEL_BYTES_PER_SECOND_MAX = 20_000;
/** A node that has booted exchanges its records with every peer. The limit stays below the downloads' rate. */
const BOOT_BYTES_PER_SECOND_MAX = 40_000;
const BOOT_MS = 10_000;

const isNeighbour = (name: NodeName) => NEIGHBOURS.some(({ node }) => node === name);

function checkVisits(seen: Observations, from: NodeName, to: NodeName): Finding[] {
  const visits = seen.visits.filter((one) => one.from === from).sort((a, b) => a.fromMs - b.fromMs);
  const excuses = seen.disturbances
    .filter((one) => stopsTasks(one) && isNeighbour(one.node))
    .map(({ fromMs, untilMs }) => {
      // Once they have reached each other again, the fault explains nothing more.
      const met = visits.find((one) => one.error === undefined && one.fromMs > untilMs);
      return { fromMs, untilMs: Math.min(met?.fromMs ?? Infinity, untilMs + RECOVERY_MS_MAX) };
    });
  const gaps: (Period & { error: string })[] = [];
  let current: Period | undefined;
  for (const visit of visits) {
    const { error, fromMs } = visit;
    if (error === undefined || excuses.some((one) => overlaps(one, visit))) current = undefined;
    else if (current !== undefined) current.untilMs = fromMs;
    else current = gaps[gaps.push({ fromMs, untilMs: fromMs, error }) - 1];
  }
  return gaps.map(({ fromMs, untilMs, error }) => ({
    checker: 'neighbours',
    text: `${from} did not reach ${to} from ${formatTime(fromMs)} for ${((untilMs - fromMs) / 1000).toFixed(1)} s (${error})`,
  }));
}

export const checkNeighbours = (seen: Observations): Finding[] =>
  NEIGHBOURS.flatMap(({ node, peer }) => checkVisits(seen, node, peer));

/** A node without its LAN has no other way than its modem. Consecutive readings make one finding. */
export function checkMetered({ meter, disturbances }: Observations): Finding[] {
  const excuses = disturbances
    .filter(({ lacksLan }) => lacksLan)
    .map(({ fromMs, untilMs }) => ({ fromMs, untilMs: untilMs + RECOVERY_MS_MAX }));
  const boots = disturbances
    .filter(({ kind, node }) => kind === 'power' && isNeighbour(node))
    .map(({ untilMs }) => ({ fromMs: untilMs, untilMs: untilMs + BOOT_MS }));
  const leaks: (Period & { packets: number; bytes: number })[] = [];
  for (const [index, after] of meter.slice(1).entries()) {
    const before = meter[index] ?? after;
    const period = { fromMs: before.atMs, untilMs: after.atMs };
    const packets = after.markedPackets - before.markedPackets;
    const bytes = after.tunnelBytes - before.tunnelBytes;
    const hasBooted = boots.some((one) => overlaps(one, period));
    const rateMax = hasBooted ? BOOT_BYTES_PER_SECOND_MAX : TUNNEL_BYTES_PER_SECOND_MAX;
    const bytesMax = (rateMax * (after.atMs - before.atMs)) / 1000;
    if (packets <= PROBES_MAX && bytes <= bytesMax) continue;
    if (excuses.some((one) => overlaps(one, period))) continue;
    const last = leaks.at(-1);
    if (last?.untilMs !== period.fromMs) leaks.push({ ...period, packets, bytes });
    else {
      last.untilMs = period.untilMs;
      last.packets += packets;
      last.bytes += bytes;
    }
  }
  return leaks.map(({ fromMs, untilMs, packets, bytes }) => ({
    checker: 'metered',
    text: `from ${formatTime(fromMs)} to ${formatTime(untilMs)}, LTE carried ${packets} packets between the neighbours, and ${bytes} bytes on the port of the TCP tunnel`,
  }));
}
