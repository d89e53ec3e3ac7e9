import { addCounts, MultiMap } from '../../../base/collections.ts';
import { PUBLISHED_PORTS_MAX } from '../../../model/service-model.ts';
import type { PortStats } from './port-table.ts';

const COUNTS = [
  'accepted',
  'active',
  'bytesUp',
  'bytesDown',
  'connectFailures',
  'connects',
  'connectMsTotal',
  'ejections',
] as const;

const idOf = ({ key, serviceId }: PortStats) => `${key} ${serviceId}`;

function add<Port extends PortStats>(port: Port, other: PortStats): Port {
  const tasks = new Map(other.tasks.map((task) => [task.taskId, task]));
  return {
    ...port,
    ...Object.fromEntries(COUNTS.map((name) => [name, port[name] + other[name]])),
    ends: addCounts(port.ends, other.ends),
    refusals: addCounts(port.refusals, other.refusals),
    backends: {
      ...port.backends,
      ejected: Math.max(port.backends.ejected, other.backends.ejected),
    },
    tasks: port.tasks.map(({ taskId, ...counts }) => {
      const { taskId: _, ...more } = tasks.get(taskId) ?? { taskId };
      return { taskId, ...addCounts(counts, more) };
    }),
  };
}

/** Ports and tasks that only `others` have are ignored. */
export function addPortStats<Port extends PortStats>(
  ports: readonly Port[],
  others: readonly PortStats[],
): Port[] {
  const byId = new MultiMap<string, PortStats>();
  for (const other of others) byId.set(idOf(other), other);
  return ports.map((port) => byId.get(idOf(port)).values().reduce<Port>(add, port));
}

/** What remains after processes have ended: one entry for each port, without gauges. @param ports Oldest first. */
export function endedCounters(ports: readonly PortStats[]): PortStats[] {
  const totals = new Map<string, PortStats>();
  for (const port of ports) {
    const before = totals.get(port.key);
    totals.delete(port.key);
    totals.set(port.key, before?.serviceId === port.serviceId ? add(port, before) : port);
  }
  return [...totals.values()].slice(-PUBLISHED_PORTS_MAX).map((port) => ({
    ...port,
    active: 0,
    backends: { ...port.backends, ejected: 0 },
    tasks: port.tasks.map((task) => ({ ...task, active: 0 })),
  }));
}
