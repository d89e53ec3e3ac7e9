import type { NodeIngress } from '../../../agent/network/ingress.ts';
import { addCount } from '../../../base/collections.ts';
import type { Metrics } from '../../../base/io/metrics.ts';
import { byField, declareMetrics, type MetricRow } from './declare.ts';

type Port = ReturnType<NodeIngress['stats']>['ports'][number];

/** Limits the series per metric; each is a pair of port and task. */
const BACKEND_SERIES_MAX = 2000;

/** A service's further ports get series only once they are used or closed, because most ports of a range never are. */
const IDLE_PORTS_MAX = 32;

export function withoutIdlePorts(ports: readonly Port[]): Port[] {
  const counts = new Map<string, number>();
  return ports.filter(({ serviceName, open, accepted, refusals }) => {
    addCount(counts, serviceName);
    const isIdle = open && accepted === 0 && Object.values(refusals).every((count) => count === 0);
    return !isIdle || (counts.get(serviceName) ?? 0) <= IDLE_PORTS_MAX;
  });
}

/** Puts the labels `service` and `port` before the series of each port. */
function byPort(read: (port: Port) => readonly MetricRow[], seriesMax = Infinity) {
  return ({ ports }: { readonly ports: readonly Port[] }) =>
    ports
      .flatMap((port) => read(port).map((row): MetricRow => [port.serviceName, port.key, ...row]))
      .slice(0, seriesMax);
}

const connectsOf = ({ taskId, connects, connectFailures }: Port['tasks'][number]): MetricRow[] => [
  [taskId, 'ok', connects],
  [taskId, 'failed', connectFailures],
];

/** Declares the metrics of this node's published ports. */
export function addIngressMetrics(metrics: Metrics, ingress: () => NodeIngress | undefined): void {
  const { gauge, counter } = declareMetrics(metrics, () => {
    const stats = ingress()?.stats();
    return stats && { ...stats, ports: withoutIdlePorts(stats.ports) };
  });
  gauge('shoal_ingress_driver{driver}', 'Proxy driver in use, as a label.', ({ driver }) =>
    driver === undefined ? [] : [[driver, 1]],
  );
  gauge(
    'shoal_ingress_kernel_flows',
    'Open flows of published ports that the kernel path carries.',
    ({ kernelFlows }) => kernelFlows ?? 0,
  );
  counter(
    'shoal_ingress_accepted_total{service,port}',
    'Flows accepted at published ports.',
    byPort((port) => [[port.accepted]]),
  );
  counter(
    'shoal_ingress_flows_total{service,port,end}',
    'Flows of published ports that have ended, by outcome.',
    byPort((port) => Object.entries(port.ends)),
  );
  gauge(
    'shoal_ingress_active_flows{service,port}',
    'Open flows of published ports.',
    byPort((port) => [[port.active]]),
  );
  counter(
    'shoal_ingress_bytes_total{service,port,direction}',
    'Bytes of ended flows, to the tasks (up) and to the clients (down).',
    byPort((port) => byField({ up: port.bytesUp, down: port.bytesDown })),
  );
  counter(
    'shoal_ingress_connects_total{service,port,result}',
    'Connections to tasks, by result.',
    byPort((port) => byField({ ok: port.connects, failed: port.connectFailures })),
  );
  counter(
    'shoal_ingress_connect_seconds_total{service,port}',
    'Total time to connect to tasks.',
    byPort((port) => [[port.connectMsTotal / 1000]]),
  );
  gauge(
    'shoal_ingress_backends{service,port,state}',
    'Tasks behind a published port, by state.',
    byPort(({ backends: { known, ready, ejected } }) => byField({ known, ready, ejected })),
  );
  counter(
    'shoal_ingress_ejections_total{service,port}',
    'Times that a task was ejected from load balancing.',
    byPort((port) => [[port.ejections]]),
  );
  gauge(
    'shoal_ingress_refused{service,port}',
    'Tasks that get no flows because the service has too many.',
    byPort((port) => [[port.refusedBackends]]),
  );
  counter(
    'shoal_ingress_task_connects_total{service,port,task,result}',
    'Connections to each task, by result.',
    byPort((port) => port.tasks.flatMap(connectsOf), BACKEND_SERIES_MAX * 2),
  );
  gauge(
    'shoal_ingress_task_active_flows{service,port,task}',
    'Open flows of published ports, by task.',
    byPort((port) => port.tasks.map(({ taskId, active }) => [taskId, active]), BACKEND_SERIES_MAX),
  );
  counter(
    'shoal_ingress_refused_flows_total{service,port,reason}',
    'Flows rejected by access labels of the service, by reason.',
    byPort((port) => Object.entries(port.refusals)),
  );
  counter(
    'shoal_ingress_datagram_drops_total{reason}',
    'Datagrams of published UDP ports dropped by the native driver, by reason.',
    ({ datagramDrops }) => Object.entries(datagramDrops ?? {}),
  );
  gauge(
    'shoal_ingress_port_open{service,port}',
    '1 while a published port is open on this node, 0 while another process uses it.',
    byPort((port) => [[port.open ? 1 : 0]]),
  );
}
