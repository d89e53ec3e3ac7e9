import * as z from 'zod';
import { parseJson } from '../../base/json.ts';
import { listSome } from '../../base/list-some.ts';
import { printable } from '../../base/printable.ts';
import { inputName, readText } from '../../cli/compose/read-text.ts';
import { usage } from '../../cli/error.ts';
import { BENCH_NAMES, type BenchName } from '../core/metrics.ts';
import { flowEvidence, pairConditions } from '../wire/conditions.ts';
import { cpuUse, distribution, settling, type TrialResult, tcpCounters } from '../wire/protocol.ts';

export const RESULT_FORMAT = 1;
const FILE_BYTES_MAX = 64 << 20;

const figures = z.object({
  /** Maps the name of a metric to its value, in the metric's unit. */
  values: z.record(z.string(), z.number().optional()),
  /** The key is the kind of load. */
  latencies: z.record(z.string(), distribution),
  /** Says why values are missing. */
  problem: z.string().optional(),
  /** `tcp`, `cpu` and `evidence` describe the `tcp1` trial of `mesh`, and `settling` its loaded trial. */
  tcp: tcpCounters.optional(),
  cpu: z.object({ sender: cpuUse.optional(), receiver: cpuUse.optional() }).optional(),
  evidence: flowEvidence.optional(),
  settling: settling.optional(),
  /** Whether a small request over TCP got a reply. `mesh` tests this on the underlay. */
  acceptsTcp: z.boolean().optional(),
});

const row = figures.extend({
  from: z.string(),
  to: z.string().optional(),
  baseline: figures.optional(),
  conditions: pairConditions.optional(),
  /** A `LikelyLimit`; later versions may add others. */
  limit: z.string().optional(),
});

/** `--json` writes this format, and `--compare` reads it. */
const result = z.object({
  format: z.literal(RESULT_FORMAT),
  bench: z.enum(BENCH_NAMES),
  version: z.string(),
  startedAt: z.string(),
  tookMs: z.number(),
  settings: z.looseObject({
    durationMs: z.number(),
    bitsPerSecond: z.number(),
    parallel: z.number(),
    network: z.string().optional(),
  }),
  /** Packet drivers by node. */
  drivers: z.record(z.string(), z.string()),
  rows: z.array(row),
  notes: z.array(z.string()),
  /** Says why the run ended early. */
  stoppedBy: z.string().optional(),
});

export type Figures = z.infer<typeof figures>;
export type ResultRow = z.infer<typeof row>;
export type Result = z.infer<typeof result>;

export const noFigures = (): Figures => ({ values: {}, latencies: {} });

export const resultLabel = ({ from, to }: ResultRow): string =>
  to === undefined ? from : `${from} → ${to}`;

export const rowsByLabel = (rows: readonly ResultRow[]) =>
  new Map(rows.map((row) => [resultLabel(row), row]));

const LISTED_MAX = 6;

export const listRows = (labels: readonly string[]) => listSome(labels, LISTED_MAX);

/** Sets `p50` and `p99`, or for another load than `idle` for example `loaded-p50`. */
export function setLatency(figures: Figures, load: string, { latency }: TrialResult): void {
  if (latency === undefined) return;
  const prefix = load === 'idle' ? '' : `${load}-`;
  figures.latencies[load] = latency;
  figures.values[`${prefix}p50`] = latency.p50;
  figures.values[`${prefix}p99`] = latency.p99;
}

export function failedPercent(...trials: readonly TrialResult[]): number {
  const sum = (key: 'done' | 'failed') => trials.reduce((total, trial) => total + trial[key], 0);
  return (100 * sum('failed')) / (sum('done') + sum('failed') || 1);
}

/** `undefined` unless both exist and `whole` is not 0. */
export const percentOf = (part: number | undefined, whole: number | undefined) =>
  part === undefined || !whole ? undefined : (100 * part) / whole;

/** @throws CliError unless the file has a result of `bench`. */
export function readResult(path: string, bench: BenchName): Result {
  const json = parseJson(readText(path, FILE_BYTES_MAX, false));
  if (z.object({ format: z.int().gt(RESULT_FORMAT) }).safeParse(json).success)
    throw usage(`${inputName(path)} was written by a newer version of shoal: upgrade this one`);
  const { data, error } = result.safeParse(json);
  if (data?.bench === bench) return data;
  const field = error?.issues[0]?.path.join('.');
  const cause = data
    ? `of '${data.bench}'`
    : field
      ? `invalid ${printable(field)}`
      : 'not a JSON object';
  throw usage(
    `${inputName(path)} is not a result of this benchmark (${cause}): use a file from 'shoal bench ${bench} --json'`,
  );
}
