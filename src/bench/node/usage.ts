/** Reads this node's counters of CPU time and drops, which the command compares before and after a stream. */
import type { SwarmView } from '../../agent/swarm/swarm-view.ts';
import { listThreads } from '../../base/io/processes.ts';
import { readOrEmpty } from '../../base/io/read-or-empty.ts';
import {
  listCpuCgroups,
  parseQuotaPercent,
  parseSchedstat,
  parseSoftirqNs,
  parseThrottledNs,
} from '../core/usage.ts';
import type { NodeCounters, ProcessCounters } from '../wire/protocol.ts';

const readQuota = (cgroup: string) =>
  readOrEmpty(`${cgroup}/cpu.max`) ||
  `${readOrEmpty(`${cgroup}/cpu.cfs_quota_us`)} ${readOrEmpty(`${cgroup}/cpu.cfs_period_us`)}`;

function readProcess(pid: number | undefined, mountinfo: string): ProcessCounters {
  if (pid === undefined) return { threads: [], throttledNs: [] };
  const cgroups = listCpuCgroups(readOrEmpty(`/proc/${pid}/cgroup`), mountinfo);
  const quotaPercent = Math.min(...cgroups.map((cgroup) => parseQuotaPercent(readQuota(cgroup))));
  return {
    threads: listThreads(pid).flatMap((id) => {
      const times = parseSchedstat(readOrEmpty(`/proc/${pid}/task/${id}/schedstat`));
      return times === undefined ? [] : { id, ...times };
    }),
    throttledNs: cgroups.map((cgroup) => parseThrottledNs(readOrEmpty(`${cgroup}/cpu.stat`))),
    ...(quotaPercent < Infinity && { quotaPercent }),
  };
}

/** @param loadPid The endpoint's load generator, which receives streams. */
export async function readNodeCounters(
  { data }: SwarmView<'data'>,
  loadPid: number | undefined,
): Promise<NodeCounters> {
  await data.refreshCounters();
  const { io } = data.counters.counters;
  const mountinfo = readOrEmpty('/proc/self/mountinfo');
  return {
    load: readProcess(loadPid, mountinfo),
    dataProcess: readProcess(data.processes().find(({ retired }) => !retired)?.pid, mountinfo),
    softirqNs: parseSoftirqNs(readOrEmpty('/proc/stat')),
    drops: (io.portWriteDrops ?? 0) + (io.datagramSendDrops ?? 0) + (io.datagramReceiveDrops ?? 0),
  };
}
