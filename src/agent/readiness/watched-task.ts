import { withoutPrefix } from '../../base/ip-address.ts';
import { readLabel } from '../../model/labels.ts';
import {
  SERVED_PORTS_MAX,
  type TaskServing,
  WARNING_CHARS_MAX,
  withoutDetectedPort,
} from '../../model/readiness.ts';
import type { ProbeAnswer } from '../../model/readiness-evidence.ts';
import type { TaskObject, TaskStatus } from '../../model/service-model.ts';
import type { Labels } from '../../model/swarm-model.ts';
import type { Ruling } from '../../model/updates/overdue.ts';
import {
  type Assessment,
  chooseHttpPort,
  describeWarnings,
  type Lack,
  listLastingPorts,
  listProbes,
  passesProbe,
  type ReadinessWatch,
  routeOfProbe,
  type Situation,
  type TaskListeners,
  type TaskProbe,
  type WatchedService,
} from '../../runtime/index.ts';
import type { RequestEvidence } from './evidence-poller.ts';

/** An exposed port is taken only after this time, because the program may be about to open port 80 too. */
const EXPOSED_AFTER_MS = 1000;

export interface ReadinessDependencies {
  /** Returns a service as it is now, so that a corrected label helps a task that waits. */
  serviceOf(serviceId: string): Pick<WatchedService, 'labels' | 'ports'> | undefined;
  routedPortsOf(labels: Labels, httpPort: number): WatchedService['routed'];
  /** @throws Error if the namespace is gone. */
  listeningPorts(
    netns: string,
    protocol: 'tcp' | 'udp',
    withLoopback?: boolean,
  ): ReadonlySet<number>;
  ask(probe: TaskProbe, netns: string, address: string): Promise<ProbeAnswer>;
  requestEvidence(taskId: string, withVipUsage: boolean): ReturnType<RequestEvidence>;
  /** See `isTaskWorking`. */
  isWorking(task: TaskObject, logAgeMs: number): Promise<boolean>;
  /** Runs `measure` while the load balancers send the task nothing. */
  withoutClients(task: TaskObject, measure: () => Promise<boolean>): Promise<boolean>;
  hasManagers(): boolean;
  rulingOf(taskId: string): Ruling | undefined;
  nowMs(): number;
  /** Rejects when the signal aborts. */
  pause(ms: number, signal: AbortSignal): Promise<void>;
}

/** Observes the sockets and responses of one task, and reports to the managers what it serves. */
export class WatchedTask {
  service: Pick<WatchedService, 'labels' | 'ports'>;
  open: TaskListeners = { tcp: new Set(), udp: new Set() };
  probes: readonly TaskProbe[] = [];
  results: Situation['results'] = [];
  /** What the task lacked when it became ready. `report` drops the entries that no longer apply. */
  excused: Omit<Assessment, 'blocking'>;
  /** The latest reported outage. An adopted task may have one from the previous agent. */
  outage: TaskStatus['outage'] | 'unknown';
  readonly #watch: ReadinessWatch;
  readonly #deps: ReadinessDependencies;
  readonly #startedMs: number;
  #before: TaskListeners | undefined;
  #httpPort = 0;
  #imagePorts: readonly number[] | undefined;
  #exposedSinceMs: number | undefined;
  /** The lasting ports and passing probes of the latest look. */
  #served: ReadonlySet<string> = new Set();
  /** The age at which `#served` last gained an entry. */
  #startupMs: number | undefined;

  constructor(watch: ReadinessWatch, dependencies: ReadinessDependencies) {
    this.#watch = watch;
    this.#deps = dependencies;
    this.#startedMs = dependencies.nowMs();
    this.excused = { warnings: [], standbyPorts: watch.standbyPorts ?? [] };
    this.service = { labels: watch.task.serviceLabels, ports: [] };
    this.outage = watch.isAdopted ? 'unknown' : undefined;
    this.#plan();
  }

  get ageMs(): number {
    return this.#deps.nowMs() - this.#startedMs;
  }

  get limitMs(): number {
    return readLabel('shoal.ready-timeout', this.service.labels);
  }

  get passesProbes(): boolean {
    return this.results.length === this.probes.length && this.results.every(hasPassed);
  }

  /** Reads the task's sockets, and optionally probes its open ports. */
  async look(withProbes: boolean): Promise<void> {
    const { netns, task } = this.#watch;
    const { listeningPorts, ask } = this.#deps;
    const tcp = listeningPorts(netns, 'tcp');
    this.#before = this.open;
    this.open = { tcp, udp: listeningPorts(netns, 'udp') };
    if (tcp.size > 0 && task.networks.length > 0 && !tcp.has(this.#httpPort))
      this.#imagePorts ??= await this.#watch.exposedPorts();
    this.#plan();
    if (withProbes) {
      const address = withoutPrefix(task.networks[0]?.addresses[0] ?? '');
      const isDue = !this.#awaitsUsualPort();
      const run = async (probe: TaskProbe) =>
        isDue && tcp.has(probe.port)
          ? { probe, answer: await ask(probe, netns, address) }
          : { probe };
      this.results = await Promise.all(this.probes.map(run));
    }
    const lasting = listLastingPorts(task, this.open, this.#before, []);
    const served = [
      ...lasting.tcp.map((port) => `${port}/tcp`),
      ...lasting.udp.map((port) => `${port}/udp`),
      ...this.results.filter(hasPassed).map(({ probe }) => `${probe.port}/probe`),
    ];
    // The time until a standby takes over is no startup time.
    if (this.excused.standbyPorts.length > 0) this.#startupMs ??= 0;
    else if (served.some((one) => !this.#served.has(one))) this.#startupMs = this.ageMs;
    this.#served = new Set(served);
  }

  report(): void {
    const { task, isAdopted } = this.#watch;
    const standbyPorts = this.excused.standbyPorts
      .filter((port) => !this.#serves(port, 'tcp') && !this.#serves(port, 'udp'))
      .slice(0, SERVED_PORTS_MAX);
    const stillLacks = (lack: Lack) =>
      !this.#serves(lack.port, lack.kind === 'inherited' ? lack.protocol : 'tcp');
    this.excused = { standbyPorts, warnings: this.excused.warnings.filter(stillLacks) };
    const warning = describeWarnings(this.excused).slice(0, WARNING_CHARS_MAX);
    const outage = standbyPorts.length > 0 ? undefined : this.#findOutage();
    if (outage !== this.outage) this.#watch.report({ outage });
    this.outage = outage;
    if (this.#startupMs === undefined && warning === '') return;
    const ofRoutes = this.results.filter(
      ({ probe }) => probe.kind === 'http' && routeOfProbe(probe),
    );
    const serving: TaskServing = {
      ...listLastingPorts(task, this.open, this.#before, this.probes),
      ...(ofRoutes.length > 0 &&
        ofRoutes.every(hasPassed) && {
          answersWell: true,
          httpStatus: Math.max(...ofRoutes.map(({ answer }) => Number(answer) || 0)),
        }),
      ...(this.open.tcp.has(this.#httpPort) && { httpPort: this.#httpPort }),
      ...((!isAdopted || this.#watch.standbyPorts) && {
        startupMs: Math.round(this.#startupMs ?? 0),
      }),
      ...(standbyPorts.length > 0 && { standbyPorts }),
      ...(warning !== '' && { warning }),
    };
    this.#watch.report({ serving });
  }

  #findOutage(): TaskStatus['outage'] {
    if (this.results.some(hasPassed)) return undefined;
    if (this.results.some(({ answer }) => answer !== undefined)) return 'errors';
    const published = this.#watch.task.ports.filter(({ publishMode }) => publishMode === 'ingress');
    const isOpen = published.some(
      ({ protocol, targetPort }) => protocol === 'sctp' || this.open[protocol].has(targetPort),
    );
    return isOpen || published.length + this.results.length === 0 ? undefined : 'closed';
  }

  #serves(port: number, protocol: keyof TaskListeners): boolean {
    const results = this.results.filter(({ probe }) => probe.port === port);
    return this.open[protocol].has(port) && results.every(hasPassed);
  }

  #plan(): void {
    const { task } = this.#watch;
    this.service = this.#deps.serviceOf(task.serviceId) ?? this.service;
    const labels = withoutDetectedPort(this.service.labels);
    const httpPort = chooseHttpPort(labels, this.open.tcp, this.#imagePorts ?? []);
    const routed = this.#deps.routedPortsOf(labels, httpPort);
    this.#httpPort = httpPort;
    // A task without an overlay has no address to probe, and no balancer sends it flows.
    this.probes =
      task.networks.length === 0
        ? []
        : listProbes({ labels, ports: this.service.ports, httpPort, routed });
  }

  #awaitsUsualPort(): boolean {
    const port = this.#httpPort;
    const usual = readLabel('shoal.http.port', withoutDetectedPort(this.service.labels));
    if (port === usual || !this.open.tcp.has(port) || !this.probes.some((one) => one.port === port))
      return false;
    this.#exposedSinceMs ??= this.ageMs;
    return this.ageMs - this.#exposedSinceMs < EXPOSED_AFTER_MS;
  }
}

const hasPassed = ({ probe, answer }: Situation['results'][number]) =>
  answer !== undefined && passesProbe(probe, answer);
