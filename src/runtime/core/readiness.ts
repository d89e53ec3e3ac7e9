/** Decides whether a task is ready, from its sockets and the answers to its probes (ADR 62). */
import { readCheck } from '../../model/check-labels.js';
import { readLabel } from '../../model/labels.js';
import { type Predecessor, SERVED_PORTS_MAX } from '../../model/readiness.js';
import type { PortConfig, TaskObject } from '../../model/service-model.js';
import type { Labels } from '../../model/swarm-model.js';
import { writeReason } from '../../model/task-reasons.js';

/** The first response of a program can be slow, because it compiles or fills caches. */
const PROBE_TIMEOUT_MS = 10_000;
/** The kernel's `ip_local_port_range` in a new namespace. */
const EPHEMERAL_PORTS = [32_768, 60_999];
const NAMED_PORTS_MAX = 8;

export interface TaskListeners {
  readonly tcp: ReadonlySet<number>;
  readonly udp: ReadonlySet<number>;
}

export interface TaskProbe {
  readonly kind: 'tcp' | 'http' | 'h2c';
  readonly port: number;
  readonly path: string;
  /** The header `Host`. The default is the task's address. */
  readonly host?: string | undefined;
  readonly timeoutMs: number;
  /** The ranges of HTTP statuses that pass. */
  readonly status: readonly (readonly [number, number])[];
}

/** An HTTP status, `accepted` for a probe that gets none, or `silent`. */
export type ProbeAnswer = number | 'accepted' | 'silent';

/** Why a task is not ready. */
export type Lack =
  | { readonly kind: 'closed' | 'silent'; readonly port: number }
  | { readonly kind: 'check' | 'status'; readonly port: number; readonly status: number }
  | { readonly kind: 'inherited'; readonly port: number; readonly protocol: keyof TaskListeners };

export const passesProbe = ({ status }: Pick<TaskProbe, 'status'>, answer: ProbeAnswer) =>
  typeof answer === 'number'
    ? status.some(([from, to]) => from <= answer && answer <= to)
    : answer === 'accepted';

/** Without the port's label and without a listener on 80, the only exposed port is taken. */
export function chooseHttpPort(
  labels: Labels,
  open: TaskListeners['tcp'],
  ofImage: readonly number[],
) {
  const port = readLabel('shoal.http.port', labels);
  if (labels['shoal.http.port'] !== undefined || open.has(port)) return port;
  return (
    readLabel('shoal.http.exposed', labels) ?? (ofImage.length === 1 ? ofImage[0] : port) ?? port
  );
}

export interface WatchedService {
  readonly labels: Labels;
  readonly ports: readonly PortConfig[];
  readonly httpPort: number;
  readonly routed: readonly { readonly port: number; readonly protocol: 'http' | 'h2c' }[];
}

/** Returns what a task must answer. An HTTP check replaces the probe of its port, because its author knows better. */
export function listProbes(service: WatchedService, predecessor: Predecessor | undefined) {
  const { labels, ports, httpPort, routed } = service;
  const check = readCheck(labels, ports, httpPort);
  const ofRoutes = routed
    .filter(({ port }) => check?.kind !== 'http' || check.port !== port)
    .map(
      ({ port, protocol }): TaskProbe => ({
        kind: protocol,
        port,
        path: readLabel('shoal.http.path', labels),
        host: readLabel('shoal.http.host', labels)?.[0]?.replace('*', 'shoal-check'),
        timeoutMs: PROBE_TIMEOUT_MS,
        status: [[100, predecessor?.answersWell ? 499 : 999]],
      }),
    );
  return [...ofRoutes, ...(check ? [check] : [])] satisfies TaskProbe[];
}

export function findLackOfProbe(probe: TaskProbe, answer: ProbeAnswer): Lack | undefined {
  const { port, host } = probe;
  if (passesProbe(probe, answer)) return undefined;
  if (typeof answer !== 'number') return { kind: 'silent', port };
  return { kind: host === undefined ? 'check' : 'status', port, status: answer };
}

export function findInheritedLack(
  open: TaskListeners,
  predecessor?: Predecessor,
): Lack | undefined {
  for (const protocol of ['tcp', 'udp'] as const) {
    const port = predecessor?.[protocol].find((one) => !open[protocol].has(one));
    if (port !== undefined) return { kind: 'inherited', port, protocol };
  }
  return undefined;
}

/**
 * Returns the ports that a successor can be expected to open. The kernel has chosen an ephemeral port, unless the
 * service publishes it. A UDP socket may be a client's, so it counts only if the look before has seen it too.
 */
export function listLastingPorts(
  task: Pick<TaskObject, 'spec' | 'ports'>,
  open: TaskListeners,
  before: TaskListeners | undefined,
  probes: readonly TaskProbe[],
): Pick<Predecessor, 'tcp' | 'udp'> {
  const range = task.spec.container.sysctls?.['net.ipv4.ip_local_port_range'];
  const [low = 0, high = 0] = range?.trim().split(/\s+/).map(Number) ?? EPHEMERAL_PORTS;
  const select = (protocol: keyof TaskListeners, isLasting: (port: number) => boolean) => {
    const published = new Set(
      task.ports.flatMap((one) => (one.protocol === protocol ? one.targetPort : [])),
    );
    return [...open[protocol]]
      .filter((port) => published.has(port) || ((port < low || port > high) && isLasting(port)))
      .sort((a, b) => a - b)
      .slice(0, SERVED_PORTS_MAX);
  };
  return {
    tcp: select('tcp', () => true).filter((port) => !probes.some((probe) => probe.port === port)),
    udp: select('udp', (port) => before?.udp.has(port) === true),
  };
}

function explain(lack: Lack): { readonly lack: string; readonly remedy: string } {
  const { port } = lack;
  const wait = 'or raise shoal.ready-timeout';
  const skip = 'deploy once with the label shoal.ready-timeout=off';
  switch (lack.kind) {
    case 'closed':
      return {
        lack: `port ${port} is closed`,
        remedy: `listen on 0.0.0.0:${port}, name the port in shoal.http.port or shoal.check.port, ${wait}`,
      };
    case 'silent':
      return {
        lack: `port ${port} gives no HTTP answer`,
        remedy: `serve plain HTTP there, set shoal.http.port or shoal.http.protocol, ${wait}`,
      };
    case 'check':
      return {
        lack: `port ${port} answers the check with ${lack.status}`,
        remedy: `correct shoal.check.path or shoal.check.status, ${wait}`,
      };
    case 'status':
      return {
        lack: `port ${port} answers ${lack.status}, unlike the previous task`,
        remedy: `correct the program, or ${skip}`,
      };
    case 'inherited':
      return {
        lack: `port ${port}/${lack.protocol} of the previous task is closed`,
        remedy: `if that is intended, ${skip}`,
      };
  }
}

/**
 * Returns the message of a task that waits, or with `waitedMs` the error of one that has failed.
 *
 * @param onLoopback The TCP ports that only the task itself can reach.
 */
export function describeLack(
  lack: Lack,
  open: TaskListeners,
  onLoopback: readonly number[],
  waitedMs?: number,
): string {
  const all = [
    ...onLoopback.map((port) => `${port} (loopback only)`),
    ...Array.from(open.tcp, String),
    ...Array.from(open.udp, (port) => `${port}/udp`),
  ];
  const fields = { ...explain(lack), ports: all.slice(0, NAMED_PORTS_MAX).join(', ') || 'no port' };
  return waitedMs === undefined
    ? writeReason('awaitsReady', fields)
    : writeReason('notReady', { ...fields, seconds: Math.round(waitedMs / 1000) });
}
