import type { NodeIngress } from '../../../agent/network/ingress.js';
import type { Metrics, Sample } from '../../../base/io/metrics.js';

type Port = ReturnType<NodeIngress['stats']>['ports'][number];

/** Limits the series per metric; each is a pair of port and task. */
const BACKEND_SERIES_MAX = 2000;

/** Declares the metrics of this node's published ports. */
export function addIngressMetrics(metrics: Metrics, ingress: () => NodeIngress | undefined): void {
  const ports = (read: (port: Port) => readonly [Readonly<Record<string, string>>, number][]) =>
    (ingress()?.stats().ports ?? []).flatMap((port) =>
      read(port).map(
        ([labels, value]): Sample => ({
          labels: { service: port.serviceName, port: port.key, ...labels },
          value,
        }),
      ),
    );
  const labelNames = ['service', 'port'];
  metrics.add({
    name: 'shoal_ingress_driver',
    help: 'Proxy driver in use, as a label.',
    kind: 'gauge',
    labelNames: ['driver'],
    read: () => {
      const driver = ingress()?.stats().driver;
      return driver === undefined ? [] : [{ labels: { driver }, value: 1 }];
    },
  });
  metrics.add({
    name: 'shoal_ingress_kernel_flows',
    help: 'Open flows of published ports that the kernel path carries.',
    kind: 'gauge',
    read: () => [{ labels: {}, value: ingress()?.stats().kernelFlows ?? 0 }],
  });
  metrics.add({
    name: 'shoal_ingress_accepted_total',
    help: 'Flows accepted at published ports.',
    kind: 'counter',
    labelNames,
    read: () => ports((port) => [[{}, port.accepted]]),
  });
  metrics.add({
    name: 'shoal_ingress_flows_total',
    help: 'Flows of published ports that have ended, by outcome.',
    kind: 'counter',
    labelNames: [...labelNames, 'end'],
    read: () => ports((port) => Object.entries(port.ends).map(([end, count]) => [{ end }, count])),
  });
  metrics.add({
    name: 'shoal_ingress_active_flows',
    help: 'Open flows of published ports.',
    kind: 'gauge',
    labelNames,
    read: () => ports((port) => [[{}, port.active]]),
  });
  metrics.add({
    name: 'shoal_ingress_bytes_total',
    help: 'Bytes of ended flows, to the tasks (up) and to the clients (down).',
    kind: 'counter',
    labelNames: [...labelNames, 'direction'],
    read: () =>
      ports((port) => [
        [{ direction: 'up' }, port.bytesUp],
        [{ direction: 'down' }, port.bytesDown],
      ]),
  });
  metrics.add({
    name: 'shoal_ingress_connects_total',
    help: 'Connections to tasks, by result.',
    kind: 'counter',
    labelNames: [...labelNames, 'result'],
    read: () =>
      ports((port) => [
        [{ result: 'ok' }, port.connects],
        [{ result: 'failed' }, port.connectFailures],
      ]),
  });
  metrics.add({
    name: 'shoal_ingress_connect_seconds_total',
    help: 'Total time to connect to tasks.',
    kind: 'counter',
    labelNames,
    read: () => ports((port) => [[{}, port.connectMsTotal / 1000]]),
  });
  metrics.add({
    name: 'shoal_ingress_backends',
    help: 'Tasks behind a published port, by state.',
    kind: 'gauge',
    labelNames: [...labelNames, 'state'],
    read: () =>
      ports(({ backends: { known, ready, ejected } }) => [
        [{ state: 'known' }, known],
        [{ state: 'ready' }, ready],
        [{ state: 'ejected' }, ejected],
      ]),
  });
  metrics.add({
    name: 'shoal_ingress_ejections_total',
    help: 'Times that a task was ejected from load balancing.',
    kind: 'counter',
    labelNames,
    read: () => ports((port) => [[{}, port.ejections]]),
  });
  metrics.add({
    name: 'shoal_ingress_refused',
    help: 'Tasks that get no flows because the service has too many.',
    kind: 'gauge',
    labelNames,
    read: () => ports((port) => [[{}, port.refusedBackends]]),
  });
  metrics.add({
    name: 'shoal_ingress_task_connects_total',
    help: 'Connections to each task, by result.',
    kind: 'counter',
    labelNames: [...labelNames, 'task', 'result'],
    read: () =>
      ports((port) =>
        port.tasks.flatMap(({ taskId, connects, connectFailures }) => [
          [{ task: taskId, result: 'ok' }, connects] as const,
          [{ task: taskId, result: 'failed' }, connectFailures] as const,
        ]),
      ).slice(0, BACKEND_SERIES_MAX * 2),
  });
  metrics.add({
    name: 'shoal_ingress_task_active_flows',
    help: 'Open flows of published ports, by task.',
    kind: 'gauge',
    labelNames: [...labelNames, 'task'],
    read: () =>
      ports((port) =>
        port.tasks.map(({ taskId, active }) => [{ task: taskId }, active] as const),
      ).slice(0, BACKEND_SERIES_MAX),
  });
  metrics.add({
    name: 'shoal_ingress_refused_flows_total',
    help: 'Flows rejected by access labels of the service, by reason.',
    kind: 'counter',
    labelNames: [...labelNames, 'reason'],
    read: () =>
      ports((port) => Object.entries(port.refusals).map(([reason, count]) => [{ reason }, count])),
  });
  metrics.add({
    name: 'shoal_ingress_datagram_drops_total',
    help: 'Datagrams of published UDP ports dropped by the native driver, by reason.',
    kind: 'counter',
    labelNames: ['reason'],
    read: () =>
      Object.entries(ingress()?.stats().datagramDrops ?? {}).map(([reason, value]) => ({
        labels: { reason },
        value,
      })),
  });
  metrics.add({
    name: 'shoal_ingress_port_open',
    help: '1 while a published port is open on this node, 0 while another process uses it.',
    kind: 'gauge',
    labelNames,
    read: () => ports((port) => [[{}, port.open ? 1 : 0]]),
  });
}
