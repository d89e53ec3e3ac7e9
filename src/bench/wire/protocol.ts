import * as z from 'zod';
import { quantileOf } from '../../base/quantile.ts';

/**
 * Requests of `shoal bench` to agents: `POST /shoal/v1/bench/{run,endpoint,trial,control}`.
 *
 * The response to `run` and `endpoint` is one line of JSON, and stays open. What the request created is removed when
 * the connection closes, or after `lifeMs`.
 */

/** This must stay below the idle timeout of tunnels. */
export const LIFE_MS_MAX = 3 * 3_600_000;
export const TRIAL_MS_MAX = 60_000;
/** The load generator binds without privileges. */
export const PORT_MIN = 1024;
export const PING_INTERVAL_MS = { min: 5, max: 250 };

const lifeMs = z.int().min(1).max(LIFE_MS_MAX);
const durationMs = z.int().min(1).max(TRIAL_MS_MAX);
const name = z.string().regex(/^[a-z0-9-]{1,63}$/);

export const runRequest = z.object({ lifeMs });

export interface RunAnswer {
  readonly id: string;
  /** Objects with these labels and a name that starts with `BENCH_NAME` are removed with the run. */
  readonly labels: Readonly<Record<string, string>>;
}

export const endpointRequest = z.object({
  lifeMs,
  /** Unique on the node; on a network also its DNS name. */
  name,
  /** Random, and common to the endpoints of a run. */
  key: z.string().regex(/^[0-9a-f]{16}$/),
  port: z.int().min(PORT_MIN).max(65_535),
  /** Without a network, the trial runs on the underlay. */
  network: z.string().min(1).optional(),
});

export const endpointAnswer = z.object({
  address: z.union([z.ipv4(), z.ipv6()]),
  /** Path of the load generator on that node. */
  program: z.string(),
  driver: z.string(),
});

export const trialRequest = z.object({
  /** Name of the sending endpoint. */
  from: name,
  /**
   * The result's `value` is bits per second for `stream` (TCP), received datagrams per second for `flood`, bytes for
   * `mtu`, and operations per second for `connections`, `requests` and `queries` (DNS). `ping` (UDP) has only latencies;
   * `await-name` ends when the name resolves. `loaded` combines `stream` and `ping`, and runs until the latency is
   * steady. `cpu`, `host` and `counters` send nothing, and fill in the result's field of that name.
   */
  kind: z.enum([
    'stream',
    'flood',
    'ping',
    'mtu',
    'connections',
    'requests',
    'queries',
    'await-name',
    'loaded',
    'cpu',
    'host',
    'counters',
  ]),
  address: endpointAnswer.shape.address,
  port: z.int().min(1).max(65_535),
  durationMs,
  warmUpMs: z.int().min(0).max(TRIAL_MS_MAX).default(0),
  streams: z.int().min(1).max(32).default(1),
  /** Zero means no limit. */
  bitsPerSecond: z.number().min(0).default(0),
  name: name.optional(),
  /** This and the following fields apply to `loaded`: see `LoadPlan`. */
  extensionMs: z.int().min(0).max(TRIAL_MS_MAX).default(0),
  idleRttMs: z.number().min(0).default(0),
  pingIntervalMs: z
    .int()
    .min(PING_INTERVAL_MS.min)
    .max(PING_INTERVAL_MS.max)
    .default(PING_INTERVAL_MS.min),
});

export const controlRequest = z.object({
  kind: z.enum(['write', 'read']),
  clients: z.int().min(1).max(256),
  durationMs,
});

export const QUANTILES = {
  min: 0,
  p10: 0.1,
  p25: 0.25,
  p50: 0.5,
  p75: 0.75,
  p90: 0.9,
  p95: 0.95,
  p99: 0.99,
  max: 1,
} as const;

/** Latencies in milliseconds. */
export const distribution = z.record(
  z.enum(Object.keys(QUANTILES) as (keyof typeof QUANTILES)[]),
  z.number(),
);

/** From the sender's `TCP_INFO`, summed over the streams. */
export const tcpCounters = z.object({
  congestionControl: z.string(),
  /** Data segments sent, including retransmissions. */
  segments: z.number(),
  retransmitted: z.number(),
  /** Time with data to send, and the part of it spent waiting for the receive window or the send buffer. */
  busyUs: z.number(),
  bufferLimitedUs: z.number(),
});

/** `percent` is the mean of all cores. */
export const cpuUse = z.object({ percent: z.number(), busiestCorePercent: z.number() });

/** Of threads, cgroups or cores. */
const ENTRIES_MAX = 8192;
const count = z.number().min(0);

const processCounters = z.object({
  /** Time on a CPU, and waiting for one on a run queue. */
  threads: z.array(z.object({ id: z.number(), runNs: count, waitNs: count })).max(ENTRIES_MAX),
  /** Of the process's cgroup and each ancestor. */
  throttledNs: z.array(count).max(ENTRIES_MAX),
  /** The smallest of their quotas, as a share of one core. */
  quotaPercent: count.optional(),
});

/** Times and drops are cumulative. */
const nodeCounters = z.object({
  load: processCounters,
  dataProcess: processCounters,
  /** Of each core. */
  softirqNs: z.array(count).max(ENTRIES_MAX),
  /** Packets that the packet threads lost to full queues. */
  drops: count,
});

/** The thread of a single `stream`. Only `totalUs` includes the warm-up. */
const sending = z.object({
  totalUs: z.number().min(1),
  measuredUs: z.number().min(1),
  runUs: count,
  waitUs: count,
  /** The time in which its socket waited for the receive window. */
  windowLimitedUs: count,
});

export const settling = z.object({
  isSteady: z.boolean(),
  tookMs: z.number(),
  /** The median round trip in equal parts of the trial. */
  rttsMs: z.array(z.number().nullable()).max(1000),
});

const hostLink = z.object({
  name: z.string(),
  driver: z.string().optional(),
  mtuBytes: z.number(),
  bitsPerSecond: z.number().optional(),
  offloads: z.array(z.string()).optional(),
});

export const benchHost = z.object({
  version: z.string(),
  kernel: z.string(),
  cores: z.number(),
  cpuModel: z.string().optional(),
  /** The rate up to which this node relays for others. */
  relayBitsPerSecond: z.number(),
  /** GSO batches do not reach the peer, so the node sends single datagrams. */
  isGsoOff: z.boolean(),
  /** Encrypted traffic to the peer uses ChaCha20-Poly1305 instead of AES-256-GCM. */
  usesChaCha: z.boolean().optional(),
  /** The interface that leads to the peer. */
  link: hostLink.optional(),
});

export const trialResult = z.object({
  value: z.number(),
  done: z.number(),
  failed: z.number(),
  /** `latency` is absent unless an operation succeeded. */
  latency: distribution.optional(),
  jitterMs: z.number().optional(),
  tcp: tcpCounters.optional(),
  settling: settling.optional(),
  cpu: cpuUse.optional(),
  host: benchHost.optional(),
  sending: sending.optional(),
  counters: nodeCounters.optional(),
});

export type TcpCounters = z.infer<typeof tcpCounters>;
export type CpuUse = z.infer<typeof cpuUse>;
export type ProcessCounters = z.infer<typeof processCounters>;
export type NodeCounters = z.infer<typeof nodeCounters>;
export type HostLink = z.infer<typeof hostLink>;
export type BenchHost = z.infer<typeof benchHost>;
export type Distribution = z.infer<typeof distribution>;
export type TrialResult = z.infer<typeof trialResult>;

export function distributionOf(latenciesMs: readonly number[]): Distribution | undefined {
  if (latenciesMs.length === 0) return undefined;
  const sorted = Float64Array.from(latenciesMs).sort();
  const entries = Object.entries(QUANTILES).map(([key, share]) => [key, quantileOf(sorted, share)]);
  return Object.fromEntries(entries);
}
