/** When to stop the trial that measures latency under load, and what it reports. */
import { sumOf } from '../../base/collections.ts';
import { medianOf } from '../../base/quantile.ts';
import { distributionOf, type TcpCounters, type TrialResult } from '../wire/protocol.ts';

/** A progress report of the load generator. Times and counters run from the start of the load. */
export interface LoadSample {
  readonly atMs: number;
  readonly bytes: number;
  readonly tcp: TcpCounters;
  /** The ping replies since the previous sample. */
  readonly replies: readonly { sequence: number; sentMs: number; rttMs: number }[];
}

export interface LoadPlan {
  readonly warmUpMs: number;
  readonly durationMs: number;
  /** How much longer the trial may run until it is steady. */
  readonly extensionMs: number;
  readonly idleRttMs: number;
  /** The pacing rate; 0 if unlimited. */
  readonly bitsPerSecond: number;
}

/** Extra time for a trial that has nothing to report at its deadline. */
export const STALL_MS = 5000;
/** BBR keeps its startup queue for about 10 round trips, which must lie in the discarded first half. */
const ROUND_TRIPS_MIN = 20;
/** BBR then drains that queue in steps that each look flat, so wait this many times the drop from the peak too. */
const DRAIN_FACTOR = 30;
/** After a large drop BBR undershoots for a few seconds, even if the round trip is short. */
const DRAIN_MS_MIN = 5000;
const PEAK_WINDOWS = 8;
const NO_QUEUE_MS = 5;
const DELAY_TOLERANCE = 0.1;
/** A smaller change is scheduling noise. */
const DELAY_TOLERANCE_MS = 1;
const RATE_GROWTH_MAX = 1.2;
const REPLIES_PER_QUARTER_MIN = 3;

/** The part of the trial between the last samples at or before two times; at least one interval. */
function windowOf(samples: readonly LoadSample[], fromMs: number, toMs = Infinity) {
  const indexAt = (ms: number) => samples.findLastIndex(({ atMs }) => atMs <= ms);
  const end = Math.max(indexAt(toMs), 0);
  const start = Math.min(indexAt(fromMs), end - 1);
  const [first, last] = [samples[start], samples[end]!];
  const growth = (pick: (sample: LoadSample) => number) => pick(last) - (first ? pick(first) : 0);
  const replies = samples.slice(start + 1, end + 1).flatMap((sample) => sample.replies);
  return {
    growth,
    replies,
    rttsMs: replies.map(({ rttMs }) => rttMs),
    bitsPerSecond: (8000 * growth(({ bytes }) => bytes)) / growth(({ atMs }) => atMs),
  };
}

/**
 * Compares the third quarter of the trial with the fourth.
 *
 * Windows of a fixed length would not work: cubic fills a large buffer so slowly that one second looks like the next.
 * Between these growing windows, a queue that fills at a constant rate differs by 29 %, whatever the rate, and cubic's
 * sawtooth averages out. The idle round trip is subtracted so that a long path does not hide a growing queue. While
 * the throughput still rises, the queue may not have started to fill.
 */
function isSteady(samples: readonly LoadSample[], plan: LoadPlan): boolean {
  const { atMs } = samples.at(-1)!;
  // A paced load that arrives in full and has built no queue will not build one later.
  const half = windowOf(samples, atMs / 2);
  const isCarried = plan.bitsPerSecond > 0 && half.bitsPerSecond >= 0.99 * plan.bitsPerSecond;
  if (isCarried && (medianOf(half.rttsMs) ?? Infinity) <= plan.idleRttMs + NO_QUEUE_MS) return true;
  const third = windowOf(samples, atMs / 2, 0.75 * atMs);
  const fourth = windowOf(samples, 0.75 * atMs);
  if (Math.min(third.rttsMs.length, fourth.rttsMs.length) < REPLIES_PER_QUARTER_MIN) return false;
  const [beforeMs, afterMs] = [medianOf(third.rttsMs)!, medianOf(fourth.rttsMs)!];
  const toleranceMs = Math.max(DELAY_TOLERANCE * (afterMs - plan.idleRttMs), DELAY_TOLERANCE_MS);
  const peakMs = Math.max(afterMs, ...timelineOf(samples, PEAK_WINDOWS).map((ms) => ms ?? 0));
  const dropMs = peakMs - afterMs;
  if (dropMs > Math.max(peakMs / 5, NO_QUEUE_MS) && atMs < DRAIN_MS_MIN) return false;
  return (
    atMs >= ROUND_TRIPS_MIN * afterMs + DRAIN_FACTOR * dropMs &&
    Math.abs(afterMs - beforeMs) <= toleranceMs &&
    fourth.bitsPerSecond <= RATE_GROWTH_MAX * third.bitsPerSecond
  );
}

/** @param samples At least one. */
export function shouldStop(samples: readonly LoadSample[], plan: LoadPlan): boolean {
  const { atMs } = samples.at(-1)!;
  const overtimeMs = atMs - plan.warmUpMs - plan.durationMs;
  if (overtimeMs < 0) return false;
  const { replies, bitsPerSecond } = windowOf(samples, atMs / 2);
  if (replies.length < 2 || bitsPerSecond <= 0) return overtimeMs >= plan.extensionMs + STALL_MS;
  return overtimeMs >= plan.extensionMs || isSteady(samples, plan);
}

/** Throughput and TCP counters cover all but the warm-up; latency, jitter and loss cover the second half. */
export function summarizeLoad(samples: readonly LoadSample[], plan: LoadPlan): TrialResult {
  const { atMs, tcp } = samples.at(-1)!;
  const { bitsPerSecond, growth } = windowOf(samples, plan.warmUpMs);
  const { replies, rttsMs } = windowOf(samples, atMs / 2);
  const latency = distributionOf(rttsMs);
  // A ping that was sent within the longest round trip of the end may still be in flight.
  const decided = replies
    .filter(({ sentMs }) => sentMs + latency!.max <= atMs)
    .map(({ sequence }) => sequence)
    .sort((a, b) => a - b);
  const [first = 0, last = -1] = [decided[0], decided.at(-1)];
  const done = samples
    .flatMap((sample) => sample.replies)
    .filter(({ sequence }) => sequence >= first && sequence <= last).length;
  const changesMs = rttsMs.slice(1).map((rttMs, i) => Math.abs(rttMs - rttsMs[i]!));
  return {
    value: bitsPerSecond,
    done,
    failed: last - first + 1 - done,
    latency,
    jitterMs: changesMs.length > 0 ? sumOf(changesMs, (ms) => ms) / changesMs.length : undefined,
    tcp: {
      congestionControl: tcp.congestionControl,
      segments: growth((sample) => sample.tcp.segments),
      retransmitted: growth((sample) => sample.tcp.retransmitted),
      busyUs: growth((sample) => sample.tcp.busyUs),
      bufferLimitedUs: growth((sample) => sample.tcp.bufferLimitedUs),
    },
    settling: {
      isSteady: isSteady(samples, plan),
      tookMs: Math.round(atMs),
      rttsMs: timelineOf(samples, TIMELINE_POINTS),
    },
  };
}

const TIMELINE_POINTS = 20;

/** The median round trip in each of `length` equal parts of the trial. */
function timelineOf(samples: readonly LoadSample[], length: number): (number | null)[] {
  const stepMs = samples.at(-1)!.atMs / length;
  return Array.from(
    { length },
    (_, i) => medianOf(windowOf(samples, i * stepMs, (i + 1) * stepMs).rttsMs) ?? null,
  );
}

const EXTENSION_MS_MAX = 30_000;
/** Keeps trials on fast links short, and the run near its predicted volume. */
const EXTENSION_BYTES_MAX = 500e6;
/** A shorter `--seconds` asks for a quick run. */
const EXTENDED_FROM_MS = 1000;

/** @param spareMs This trial's share of the time limit that the run does not otherwise need. */
export function extensionOf(durationMs: number, bitsPerSecond: number, spareMs: number): number {
  if (durationMs < EXTENDED_FROM_MS) return 0;
  const volumeMs = (8000 * EXTENSION_BYTES_MAX) / bitsPerSecond;
  return Math.floor(Math.max(Math.min(EXTENSION_MS_MAX, volumeMs, spareMs), 0));
}
