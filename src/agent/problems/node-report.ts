import { FULL_VERSION } from '../../base/io/build-info.js';
import type { PathStatus } from '../../base/path-status.js';
import type { PortStats } from '../../dataplane/services/index.js';
import {
  type NodeReport,
  type PortCounters,
  REPORTED_PATHS_MAX,
  REPORTED_PORTS_MAX,
  type ReportedPath,
} from '../../problems/index.js';
import type { ReportSources } from './sources.js';

/** Returns what only this node knows. */
export async function reportNode({ node }: ReportSources): Promise<NodeReport> {
  await node.active?.data.refresh();
  const swarm = node.active;
  return {
    version: FULL_VERSION,
    notices: [],
    paths: reportPaths(swarm?.paths.list() ?? [], Date.now()),
    ports: reportPorts(swarm?.ingress.stats().ports ?? []),
  };
}

/** If there are too many, the ordinary paths are left out. */
function reportPaths(paths: readonly PathStatus[], nowMs: number): ReportedPath[] {
  const rank = ({ cause, loss }: PathStatus) => Number(cause === 'none' && !loss);
  return paths
    .toSorted((a, b) => rank(a) - rank(b))
    .slice(0, REPORTED_PATHS_MAX)
    .map(({ node, state, transport, cause, via, rttMs, loss, mtuBytes, changedAt }) => ({
      ...{ node, state, transport, cause, via, rttMs, loss, mtuBytes },
      ageMs: Math.max(0, nowMs - Date.parse(changedAt)),
    }));
}

/** If there are too many, the least used ports are left out. */
function reportPorts(ports: readonly PortStats[]): PortCounters[] {
  return ports
    .toSorted((a, b) => b.accepted - a.accepted)
    .slice(0, REPORTED_PORTS_MAX)
    .map(({ key, serviceName, accepted, active, bytesUp, bytesDown, ends, refusals, backends }) => ({
      port: key,
      service: serviceName,
      flows: accepted,
      openFlows: active,
      bytesUp,
      bytesDown,
      failures: ends.no_backend + ends.unreachable + ends.limit,
      refused: Object.values(refusals).reduce((a, b) => a + b, 0),
      readyTasks: backends.ready,
    }));
}
