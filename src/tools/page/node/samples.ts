import { readFileSync } from 'node:fs';
import { freemem, totalmem } from 'node:os';
import type { SwarmView } from '../../../agent/swarm/swarm-view.js';
import { parseProcessorTime } from '../../../agent/tasks/usage-counters.js';
import { reportPort } from '../../health/problems/index.js';
import type { HistorySample } from '../core/history.js';

/** Only the ports with the most flows have a history. */
const RECORDED_PORTS_MAX = 16;

/** The names of series are also read by the managers of other versions. */
const portSeries = (kind: 'flows' | 'failures', port: string, service: string) =>
  `${kind} ${port} ${service}`;

/** Reads what the page plots. The counters of packets and ports are those of the last `DataClient.refresh`. */
export function takePageSample(swarm: SwarmView<'dataplane' | 'ingress' | 'paths'>): HistorySample {
  const { cpuCount, cpuMs } = parseProcessorTime(readFileSync('/proc/stat', 'utf8'));
  const { rxBytes, txBytes } = swarm.dataplane.counters.totals;
  // The rate of `processor` is a percentage of all cores.
  const counters = new Map(Object.entries({ processor: cpuMs / cpuCount / 10, rxBytes, txBytes }));
  const ports = swarm.ingress.stats().ports.toSorted((a, b) => b.accepted - a.accepted);
  for (const port of ports.slice(0, RECORDED_PORTS_MAX)) {
    counters.set(portSeries('flows', port.key, port.serviceName), port.accepted);
    counters.set(portSeries('failures', port.key, port.serviceName), reportPort(port).failures);
  }
  const gauges = {
    memory: Math.round(1000 * (1 - freemem() / totalmem())) / 10,
    ...swarm.paths.worst(),
  };
  return { atMs: performance.now(), counters, gauges: new Map(Object.entries(gauges)) };
}

/** A node carries overlay traffic only for published ports and for its own endpoints. */
export function mayHaveTraffic({ assignments, attachments }: SwarmView<'attachments'>): boolean {
  return (
    assignments.services.some(({ ports }) => ports.length > 0) ||
    attachments.list().some(({ assigned }) => assigned?.purpose !== 'ingress')
  );
}
