/** The trials that `bench mesh` runs on one path. */
import { setTimeout as delay } from 'node:timers/promises';
import { deriveEvidence } from '../core/flow.ts';
import { extensionOf } from '../core/loaded-trial.ts';
import { PING_INTERVAL_MS, type TrialResult } from '../wire/protocol.ts';
import { type Figures, failedPercent, percentOf, setLatency } from './result.ts';
import { type BenchEndpoint, type BenchSession, phasesOf } from './session.ts';

/** A flood has no congestion control and needs no slow start, so it is kept short. */
export const FLOOD_SHARE = 0.25;
const STREAMS = 4;
/** A ping with all its headers. */
const PING_BITS = 1600;
/** The share of the throughput that pings take from the streams. */
const PING_SHARE = 0.01;
const DRAIN_MS_MAX = 3000;

/** The overlay or the underlay from one node to another. */
export interface MeshPath {
  readonly from: BenchEndpoint;
  readonly to: BenchEndpoint;
  readonly figures: Figures;
}

export async function measureIdle(
  session: BenchSession,
  { from, to, figures }: MeshPath,
): Promise<void> {
  const pings = await session.trial('ping', from, to);
  setLatency(figures, 'idle', pings);
  figures.values['loss'] = failedPercent(pings);
}

export async function measureMtu(
  session: BenchSession,
  { from, to, figures }: MeshPath,
): Promise<void> {
  figures.values['mtu'] = (await session.trial('mtu', from, to)).value;
}

/** Small segments pass an MTU black hole, so this tells one from a closed port if a stream fails later. */
export async function probeTcp(
  session: BenchSession,
  { from, to, figures }: MeshPath,
): Promise<void> {
  if (figures.problem !== undefined) return;
  const probe = await session.optional(session.trial('connections', from, to, { durationMs: 1 }));
  figures.acceptsTcp = probe && probe.done > 0;
}

/** @param spareMs How long the time limit lets the loaded latency settle. */
export async function measureLoaded(
  session: BenchSession,
  path: MeshPath,
  spareMs: number,
): Promise<void> {
  const { from, to, figures } = path;
  const { values } = figures;
  const { durationMs } = session.settings;
  const { totalMs, ...phases } = phasesOf(durationMs, values['p50']);
  const readCounters = () =>
    Promise.all(
      [from, to].map(async (on) => (await session.inspect('counters', on, to))?.counters),
    );
  const single = await session.volume.send(totalMs, async () => {
    const before = await readCounters();
    const [stream, sender, receiver] = await Promise.all([
      session.trial('stream', from, to, phases),
      session.inspect('cpu', from, to, phases),
      session.inspect('cpu', to, from, phases),
    ]);
    figures.cpu = { sender: sender?.cpu, receiver: receiver?.cpu };
    const after = await readCounters();
    figures.evidence = deriveEvidence(stream, [before[0], after[0]], [before[1], after[1]]);
    return stream;
  });
  figures.tcp = single.tcp;
  values['tcp1'] = single.value;
  values['retrans'] = retransmittedPercent(single);
  values['cpu-tx'] = figures.cpu?.sender?.percent;
  values['cpu-rx'] = figures.cpu?.receiver?.percent;

  const loaded = await session.volume.send(totalMs, () => {
    const intervalMs = Math.round((1000 * PING_BITS) / (PING_SHARE * single.value));
    return session.trial('loaded', from, to, {
      ...phases,
      streams: STREAMS,
      extensionMs: extensionOf(durationMs, single.value, spareMs),
      idleRttMs: values['p50'],
      pingIntervalMs: Math.min(Math.max(intervalMs, PING_INTERVAL_MS.min), PING_INTERVAL_MS.max),
    });
  });
  figures.settling = loaded.settling;
  setLatency(figures, 'loaded', loaded);
  values['tcp4'] = loaded.value;
  values['loaded-retrans'] = retransmittedPercent(loaded);
  values['loaded-jitter'] = loaded.jitterMs;
  values['loaded-loss'] = loaded.latency ? failedPercent(loaded) : 100;

  // Let the queue drain, or it would drop the start of the flood.
  const queueMs = (loaded.latency?.p50 ?? 0) - (values['p50'] ?? 0);
  if (queueMs > 1) await delay(Math.min(queueMs, DRAIN_MS_MAX));
  const flood = { durationMs: Math.ceil(FLOOD_SHARE * durationMs) };
  values['pps'] = (await session.trial('flood', from, to, flood)).value;
}

const retransmittedPercent = ({ tcp }: TrialResult) =>
  tcp && (percentOf(tcp.retransmitted, tcp.segments) ?? 0);
