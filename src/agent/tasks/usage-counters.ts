import { readFileSync } from 'node:fs';
import { freemem, networkInterfaces, totalmem } from 'node:os';
import pMap from 'p-map';
import {
  type InterfaceCounters,
  parseInterfaceCounters,
  readInterfaceCounters,
} from '../../base/io/interface-counters.ts';
import { slotName, type TaskObject } from '../../model/service-model.ts';
import type { Runtime } from '../../runtime/index.ts';
import type { Counters, UsageReading } from './usage-sampler.ts';

/** An engine that hangs may delay a reading by this time. Its tasks then have no figures. */
const RUNTIME_MS_MAX = 1000;
const REQUESTS_MAX = 8;
/** `USER_HZ` is 100 on every Linux that Node supports. */
const TICK_MS = 10;

export interface CountedTask {
  readonly task: TaskObject;
  readonly pid: number;
  readonly runtime: Runtime['kind'];
}

/** Reads the counters of this host and its tasks. @param address Its interface carries the node's traffic. */
export async function readCounters(
  running: readonly CountedTask[],
  runtimes: readonly Runtime[],
  address: string,
): Promise<UsageReading> {
  const measured = new Map<string, Counters>();
  const limit = AbortSignal.timeout(RUNTIME_MS_MAX);
  const work = runtimes.map((runtime) =>
    pMap(
      running.filter((one) => one.runtime === runtime.kind),
      async ({ task, pid }) => {
        // The request fails if the task has just ended.
        const stats = limit.aborted ? undefined : await runtime.stats?.(task.id).catch(() => {});
        if (stats === undefined) return;
        measured.set(task.id, {
          atMs: performance.now(),
          cpuMs: stats.cpuNs === undefined ? undefined : Number(stats.cpuNs) / 1e6,
          memoryBytes: stats.memoryBytes,
          memoryLimitBytes: stats.memoryLimitBytes,
          ...taskTraffic(pid),
        });
      },
      { concurrency: REQUESTS_MAX },
    ),
  );
  await Promise.race([
    Promise.all(work),
    new Promise((resolve) => limit.addEventListener('abort', resolve)),
  ]);
  const { cpuCount, cpuMs } = parseCpuTime(readFileSync('/proc/stat', 'utf8'));
  const link = linkWith(address);
  return {
    cpuCount,
    memoryTotalBytes: totalmem(),
    node: {
      atMs: performance.now(),
      cpuMs,
      memoryBytes: totalmem() - freemem(),
      ...parseTraffic(readFileSync('/proc/net/dev', 'utf8'), (name) => name === link),
    },
    tasks: running.map(({ task }) => ({
      id: task.id,
      serviceId: task.serviceId,
      serviceName: task.serviceName,
      name: slotName(task),
      counters: measured.get(task.id),
    })),
  };
}

/** Parses proc_stat(5). Idle time, waits for I/O and time stolen by a hypervisor do not count as use. */
export function parseCpuTime(text: string): { cpuCount: number; cpuMs: number } {
  const ticks = (text.split('\n', 1)[0] ?? '').split(/ +/).slice(1).map(Number);
  const [user = 0, nice = 0, system = 0, , , irq = 0, softirq = 0] = ticks;
  const cpuCount = text.match(/^cpu\d/gm)?.length ?? 1;
  return { cpuCount, cpuMs: (user + nice + system + irq + softirq) * TICK_MS };
}

/** Adds up the bytes of the chosen interfaces in the text of `/proc/net/dev`. */
export function parseTraffic(
  text: string,
  isChosen: (name: string) => boolean,
): Pick<Counters, 'rxBytes' | 'txBytes'> {
  return sumTraffic(parseInterfaceCounters(text).filter(({ name }) => isChosen(name)));
}

export const taskTraffic = (pid: number) => sumTraffic(readInterfaceCounters(pid) ?? []);

function sumTraffic(all: readonly InterfaceCounters[]): Pick<Counters, 'rxBytes' | 'txBytes'> {
  const sum = (way: 'rx' | 'tx') => all.reduce((total, one) => total + one[way].bytes, 0);
  return all.length === 0 ? {} : { rxBytes: sum('rx'), txBytes: sum('tx') };
}

function linkWith(address: string): string | undefined {
  const [label] =
    Object.entries(networkInterfaces()).find(([, all]) =>
      all?.some((one) => one.address === address),
    ) ?? [];
  // An address may have a label such as `eth0:1`.
  return label?.split(':')[0];
}
