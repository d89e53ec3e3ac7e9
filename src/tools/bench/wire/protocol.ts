import * as z from 'zod';
import { quantileOf } from '../../../base/quantile.js';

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
   * `await-name` ends when the name resolves.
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
  ]),
  address: endpointAnswer.shape.address,
  port: z.int().min(1).max(65_535),
  durationMs,
  warmUpMs: z.int().min(0).max(TRIAL_MS_MAX).default(0),
  streams: z.int().min(1).max(32).default(1),
  /** Zero means no limit. */
  bitsPerSecond: z.number().min(0).default(0),
  name: name.optional(),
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

export const trialResult = z.object({
  value: z.number(),
  done: z.number(),
  failed: z.number(),
  /** `latency` is absent unless an operation succeeded. */
  latency: distribution.optional(),
});

export type Distribution = z.infer<typeof distribution>;
export type TrialResult = z.infer<typeof trialResult>;

export function distributionOf(latenciesMs: readonly number[]): Distribution | undefined {
  if (latenciesMs.length === 0) return undefined;
  const sorted = Float64Array.from(latenciesMs).sort();
  const entries = Object.entries(QUANTILES).map(([key, share]) => [key, quantileOf(sorted, share)]);
  return Object.fromEntries(entries);
}
