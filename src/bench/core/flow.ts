/** Derives the evidence about one TCP stream from the counters of its two nodes. */
import type { FlowEvidence, ThreadUse } from '../wire/conditions.ts';
import type { NodeCounters, ProcessCounters, TrialResult } from '../wire/protocol.ts';

/**
 * A node's counters before and after the stream. A starved agent reads them late, so the interval between them can be
 * much longer than the stream. The load is idle outside the stream, so differences are related to the stream's length.
 */
export type Readings = readonly [NodeCounters | undefined, NodeCounters | undefined];

/** Throttled time is summed over the cores, and can exceed the whole. */
const percentOf = (part: number, whole: number) => Math.min(Math.max((100 * part) / whole, 0), 100);

const largestIncrease = (before: readonly number[], after: readonly number[]) =>
  before.length === after.length
    ? after.reduce((most, value, i) => Math.max(most, value - before[i]!), 0)
    : 0;

/** Describes the thread that ran longest; `undefined` if none is in both readings, as after a restart. */
function findBusiestThread(
  before: ProcessCounters,
  after: ProcessCounters,
  streamNs: number,
): ThreadUse | undefined {
  const firsts = new Map(before.threads.map((thread) => [thread.id, thread]));
  const [busiest] = after.threads
    .flatMap(({ id, runNs, waitNs }) => {
      const first = firsts.get(id);
      return first ? { runNs: runNs - first.runNs, waitNs: waitNs - first.waitNs } : [];
    })
    .sort((a, b) => b.runNs - a.runNs);
  if (busiest === undefined) return undefined;
  return {
    runPercent: percentOf(busiest.runNs, streamNs),
    waitPercent: percentOf(busiest.waitNs, streamNs),
    throttledPercent: percentOf(largestIncrease(before.throttledNs, after.throttledNs), streamNs),
    ...(after.quotaPercent !== undefined && { quotaPercent: after.quotaPercent }),
  };
}

function describeEnd(
  [before, after]: Readings,
  streamNs: number,
): FlowEvidence['sender'] | undefined {
  if (before === undefined || after === undefined) return undefined;
  const load = findBusiestThread(before.load, after.load, streamNs);
  if (load === undefined) return undefined;
  return {
    load,
    dataProcess: findBusiestThread(before.dataProcess, after.dataProcess, streamNs),
    softirqPercent: percentOf(largestIncrease(before.softirqNs, after.softirqNs), streamNs),
    drops: Math.max(after.drops - before.drops, 0),
  };
}

/** Returns `undefined` if either node has no evidence, as on a kernel without scheduler statistics. */
export function deriveEvidence(
  { tcp, sending }: Pick<TrialResult, 'tcp' | 'sending'>,
  senderReadings: Readings,
  receiverReadings: Readings,
): FlowEvidence | undefined {
  if (tcp === undefined || sending === undefined) return undefined;
  const { totalUs, measuredUs, runUs, waitUs, windowLimitedUs } = sending;
  const sender = describeEnd(senderReadings, 1000 * totalUs);
  const receiver = describeEnd(receiverReadings, 1000 * totalUs);
  if (sender === undefined || receiver === undefined) return undefined;
  return {
    emptyPercent: 100 - percentOf(tcp.busyUs, measuredUs),
    windowPercent: percentOf(windowLimitedUs, measuredUs),
    sender: {
      ...sender,
      // The sending process has exited, and has measured itself. It shared its cgroup with the endpoint.
      load: {
        ...sender.load,
        runPercent: percentOf(runUs, measuredUs),
        waitPercent: percentOf(waitUs, measuredUs),
      },
    },
    receiver,
  };
}
