/** Derives the probes of a task, and the ports that it reports, from its service and its sockets (ADR 62). */
import { type CheckConfig, readCheck } from '../../model/check-labels.ts';
import { readLabel } from '../../model/labels.ts';
import { type Predecessor, SERVED_PORTS_MAX } from '../../model/readiness.ts';
import type { ProbeAnswer } from '../../model/readiness-evidence.ts';
import type { PortConfig, TaskObject } from '../../model/service-model.ts';
import type { Labels } from '../../model/swarm-model.ts';

/** The first response of a program can be slow, because it compiles or fills caches. */
export const PROBE_TIMEOUT_MS = 10_000;
/** The kernel's `ip_local_port_range` in a new namespace. */
const EPHEMERAL_PORTS = [32_768, 60_999];

export interface TaskListeners {
  readonly tcp: ReadonlySet<number>;
  readonly udp: ReadonlySet<number>;
}

/** How the HTTP proxy presents a visitor's request to a task. */
export interface Visitor {
  readonly host: string;
  readonly scheme: 'http' | 'https';
  /** The client's address. The default is the task's own. */
  readonly client?: string;
}

export interface TaskProbe {
  readonly kind: 'tcp' | 'http' | 'h2c';
  readonly port: number;
  readonly path: string;
  /** Adds the proxy's headers. Without it, `Host` is the task's address. */
  readonly visitor?: Visitor | undefined;
  readonly timeoutMs: number;
  /**
   * The ranges of statuses that pass a `shoal.check`. The probe of a route has none: it follows redirects, and its
   * result is compared with that of other tasks.
   */
  readonly status?: readonly (readonly [number, number])[];
}

export interface WatchedService {
  readonly labels: Labels;
  readonly ports: readonly PortConfig[];
  readonly httpPort: number;
  readonly routed: readonly {
    readonly port: number;
    readonly protocol: 'http' | 'h2c';
    readonly visitor: Visitor;
  }[];
}

const BELOW_500 = [[100, 499]] as const;

export const passesProbe = (
  { status = BELOW_500 }: Pick<TaskProbe, 'status'>,
  answer: ProbeAnswer,
): boolean =>
  typeof answer === 'number'
    ? status.some(([from, to]) => from <= answer && answer <= to)
    : answer === 'accepted';

/** Identifies a probe across versions, whose ports may differ. Returns `undefined` for a check. */
export const routeOfProbe = ({ status, visitor }: TaskProbe): string | undefined =>
  status === undefined ? visitor?.host : undefined;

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

/** Returns the service's `shoal.check`. On a routed port it carries the proxy's headers. */
export function findCheckProbe(service: WatchedService): (CheckConfig & TaskProbe) | undefined {
  const check = readCheck(service.labels, service.ports, service.httpPort);
  const visitor = service.routed.find(({ port }) => port === check?.port)?.visitor;
  return check && { ...check, visitor };
}

/** Returns the probes of a task. An HTTP check replaces those of its port, because the user has chosen it. */
export function listProbes(service: WatchedService): TaskProbe[] {
  const check = findCheckProbe(service);
  const path = readLabel('shoal.http.path', service.labels);
  const ofRoutes = service.routed
    .filter(({ port }) => check?.kind !== 'http' || check.port !== port)
    .map(({ port, protocol: kind, visitor }) => ({
      kind,
      port,
      path,
      visitor,
      timeoutMs: PROBE_TIMEOUT_MS,
    }));
  return check ? [...ofRoutes, check] : ofRoutes;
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
    return open[protocol]
      .values()
      .filter((port) => published.has(port) || ((port < low || port > high) && isLasting(port)))
      .toArray()
      .sort((a, b) => a - b)
      .slice(0, SERVED_PORTS_MAX);
  };
  return {
    tcp: select('tcp', () => true).filter((port) => !probes.some((probe) => probe.port === port)),
    udp: select('udp', (port) => before?.udp.has(port) === true),
  };
}
