import { setTimeout as delay } from 'node:timers/promises';
import { SingleFlight } from '../../base/io/single-flight.ts';
import type { NodeUsage, TaskUsage, Usage } from '../../model/usage.ts';

/** Callers within this time share one sample, so that many viewers cost no more than one. */
const SHARED_MS = 750;
/** An older reading says little about the present, and the sampler takes two new ones instead. */
const INTERVAL_MS_MAX = 15_000;
const FIRST_INTERVAL_MS = 250;

/** The totals of a node or a task since it started, and its memory at present. */
export interface Counters {
  /** The clock is monotonic. */
  readonly atMs: number;
  readonly cpuMs?: number | undefined;
  readonly rxBytes?: number | undefined;
  readonly txBytes?: number | undefined;
  readonly memoryBytes?: number | undefined;
  readonly memoryLimitBytes?: number | undefined;
}

export interface UsageReading extends Pick<NodeUsage, 'cpuCount' | 'memoryTotalBytes'> {
  readonly node: Counters;
  readonly tasks: readonly (Pick<TaskUsage, 'id' | 'serviceId' | 'serviceName' | 'name'> & {
    readonly counters: Counters | undefined;
  })[];
}

/** Measures what this node and its tasks use. It has no timer, and reads counters only when it is asked. */
export class UsageSampler {
  readonly #read: () => Promise<UsageReading>;
  #last: { readonly reading: UsageReading; readonly usage: NodeUsage } | undefined;
  readonly #pending = new SingleFlight<NodeUsage>();

  constructor(read: () => Promise<UsageReading>) {
    this.#read = read;
  }

  /** Returns the rates since the previous call. The first call after a pause takes a quarter of a second. */
  sample(): Promise<NodeUsage> {
    return this.#pending.run(() => this.#measure());
  }

  async #measure(): Promise<NodeUsage> {
    const last = this.#last;
    const ageMs = performance.now() - (last?.reading.node.atMs ?? Number.NEGATIVE_INFINITY);
    if (last !== undefined && ageMs < SHARED_MS) return last.usage;
    let before = ageMs <= INTERVAL_MS_MAX ? last?.reading : undefined;
    if (before === undefined) {
      before = await this.#read();
      await delay(FIRST_INTERVAL_MS);
    }
    const reading = await this.#read();
    this.#last = { reading, usage: usageBetween(before, reading) };
    return this.#last.usage;
  }
}

export function usageBetween(before: UsageReading, after: UsageReading): NodeUsage {
  const { cpuCount, memoryTotalBytes, node } = after;
  const earlier = new Map(before.tasks.map(({ id, counters }) => [id, counters]));
  return {
    intervalMs: Math.round(node.atMs - before.node.atMs),
    cpuCount,
    memoryTotalBytes,
    ...ratesBetween(before.node, node, cpuCount),
    tasks: after.tasks.map(({ counters, ...task }) => {
      // An engine reports the host's memory as the limit of a container that has none.
      const { memoryLimitBytes = memoryTotalBytes } = counters ?? {};
      return {
        ...task,
        ...(counters && ratesBetween(earlier.get(task.id), counters, cpuCount)),
        ...(memoryLimitBytes < memoryTotalBytes && { memoryLimitBytes }),
      };
    }),
  };
}

function ratesBetween(before: Counters | undefined, after: Counters, cpuCount: number): Usage {
  const perSecond = (key: 'cpuMs' | 'rxBytes' | 'txBytes') => {
    const seconds = (after.atMs - (before?.atMs ?? Number.NaN)) / 1000;
    const rate = ((after[key] ?? Number.NaN) - (before?.[key] ?? Number.NaN)) / seconds;
    // A counter falls when its task restarts.
    return Number.isFinite(rate) && rate >= 0 ? Math.round(rate) : undefined;
  };
  const [cpuMs, rx, tx] = [perSecond('cpuMs'), perSecond('rxBytes'), perSecond('txBytes')];
  return {
    // The kernel counts in ticks, so a short interval may appear to hold more time than it has.
    ...(cpuMs !== undefined && { cpuCores: Math.min(cpuMs / 1000, cpuCount) }),
    ...(after.memoryBytes !== undefined && { memoryBytes: after.memoryBytes }),
    ...(rx !== undefined && { rxBytesPerSecond: rx }),
    ...(tx !== undefined && { txBytesPerSecond: tx }),
  };
}
