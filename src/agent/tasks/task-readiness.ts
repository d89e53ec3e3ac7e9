import { withoutPrefix } from '../../base/ip-address.js';
import { readLabel } from '../../model/labels.js';
import { type TaskServing, withoutDetectedPort } from '../../model/readiness.js';
import type { Labels } from '../../model/swarm-model.js';
import {
  chooseHttpPort,
  describeLack,
  findInheritedLack,
  findLackOfProbe,
  type Lack,
  listLastingPorts,
  listProbes,
  type ProbeAnswer,
  type ReadinessWatch,
  type TaskListeners,
  type TaskProbe,
  type WatchedService,
} from '../../runtime/index.js';

/** A task gets this long for its published ports, and with `shoal.ready-timeout=off` for all else. Then it says why it waits. */
const PATIENCE_MS = 5000;
/** The pause between two looks is a tenth of the time waited, within these bounds. */
const POLL_MS = { min: 20, max: 500 };
/** An exposed port is taken only after this time, because the program may be about to open port 80 too. */
const EXPOSED_AFTER_MS = 1000;
/** The statuses 502 to 504 say "not yet", but 500 seldom does: it gets this share of the limit. */
const ERROR_SHARE = 1 / 6;
/** A successor must open its ports within the limit, so only those count that a task has opened within this share. */
const LISTENER_SHARE = 3 / 4;
/** The kernel walks all sockets of the host for each look, so the looks at running tasks are this far apart. */
const LOOK_GAP_MS = 50;

export interface ReadinessDependencies {
  /** Returns a service as it is now, so that a corrected label helps a task that waits. */
  serviceOf(serviceId: string): Pick<WatchedService, 'labels' | 'ports'> | undefined;
  routedPortsOf(labels: Labels): WatchedService['routed'];
  /** @throws Error if the namespace is gone. */
  listeningPorts(
    netns: string,
    protocol: 'tcp' | 'udp',
    withLoopback?: boolean,
  ): ReadonlySet<number>;
  ask(probe: TaskProbe, netns: string, address: string): Promise<ProbeAnswer>;
  nowMs(): number;
  /** Rejects when the signal aborts. */
  pause(ms: number, signal: AbortSignal): Promise<void>;
}

/** Waits until this node's tasks serve, and tells the managers on which ports they do (ADR 62). */
export class NodeReadiness {
  readonly #deps: ReadinessDependencies;
  #nextLookMs = 0;

  constructor(dependencies: ReadinessDependencies) {
    this.#deps = dependencies;
  }

  /** @returns Why the task has failed, or `undefined` once it is ready. Rejects if the watch is aborted. */
  async watch(watch: ReadinessWatch): Promise<string | undefined> {
    const task = new WatchedTask(watch, this.#deps);
    const error = watch.isAdopted ? undefined : await task.untilReady();
    // A look fails only if the task has ended, which the runtime reports.
    if (error === undefined) void this.#follow(task, watch.signal).catch(() => undefined);
    return error;
  }

  /** Looks for listeners that open late, at doubling ages of the task. After that the task costs nothing. */
  async #follow(task: WatchedTask, signal: AbortSignal): Promise<void> {
    const endMs = (task.limitMs || readLabel('shoal.ready-timeout')) * LISTENER_SHARE;
    const { nowMs, pause } = this.#deps;
    await pause(1000, signal);
    for (;;) {
      this.#nextLookMs = Math.max(this.#nextLookMs + LOOK_GAP_MS, nowMs());
      await pause(Math.max(0, this.#nextLookMs - nowMs()), signal);
      await task.look();
      task.report();
      if (2 * task.ageMs > endMs) return;
      await pause(task.ageMs, signal);
    }
  }
}

class WatchedTask {
  readonly #watch: ReadinessWatch;
  readonly #deps: ReadinessDependencies;
  readonly #startedMs: number;
  #service: Pick<WatchedService, 'labels' | 'ports'>;
  #open: TaskListeners = { tcp: new Set(), udp: new Set() };
  #before: TaskListeners | undefined;
  #httpPort = 0;
  #imagePorts: readonly number[] | undefined;
  #exposedSinceMs: number | undefined;
  #probes: readonly TaskProbe[] = [];
  #answersWell = false;

  constructor(watch: ReadinessWatch, dependencies: ReadinessDependencies) {
    this.#watch = watch;
    this.#deps = dependencies;
    this.#startedMs = dependencies.nowMs();
    const { serviceId, serviceLabels: labels } = watch.task;
    this.#service = dependencies.serviceOf(serviceId) ?? { labels, ports: [] };
    this.#plan();
  }

  get ageMs(): number {
    return this.#deps.nowMs() - this.#startedMs;
  }

  get limitMs(): number {
    return readLabel('shoal.ready-timeout', this.#service.labels);
  }

  async untilReady(): Promise<string | undefined> {
    const { task, signal } = this.#watch;
    if (this.#probes.length === 0 && this.#service.ports.length === 0 && !task.predecessor)
      return undefined;
    let erringSinceMs: number | undefined;
    let isAnnounced = false;
    for (;;) {
      this.#service = this.#deps.serviceOf(task.serviceId) ?? this.#service;
      // The age at the start of the look counts, so that a frozen agent fails no task by an old result.
      const { ageMs, limitMs } = this;
      await this.look();
      const lack = await this.#findLack();
      const isPatient = ageMs < PATIENCE_MS;
      const isReady = isPatient ? !lack && this.#hasPublishedPorts() : !lack || limitMs === 0;
      if (isReady) return void this.report();
      erringSinceMs =
        lack?.kind === 'status' && lack.status === 500 ? (erringSinceMs ?? ageMs) : undefined;
      const isBroken = ageMs - (erringSinceMs ?? ageMs) >= limitMs * ERROR_SHARE;
      if (lack && limitMs > 0 && (ageMs >= limitMs || isBroken)) return this.#describe(lack, ageMs);
      if (lack && !isPatient) this.#watch.report({ message: this.#describe(lack) });
      // The members of a cluster may open their ports only after they have reached each other.
      if (lack?.kind === 'inherited' && task.predecessor?.isLast && !isPatient && !isAnnounced) {
        isAnnounced = true;
        await this.#watch.announce();
      }
      await this.#deps.pause(Math.min(Math.max(ageMs / 10, POLL_MS.min), POLL_MS.max), signal);
    }
  }

  async look(): Promise<void> {
    const { netns, task } = this.#watch;
    const { listeningPorts } = this.#deps;
    const tcp = listeningPorts(netns, 'tcp');
    this.#before = this.#open;
    this.#open = { tcp, udp: listeningPorts(netns, 'udp') };
    if (tcp.size > 0 && task.networks.length > 0 && !tcp.has(this.#httpPort))
      this.#imagePorts ??= await this.#watch.exposedPorts();
    this.#plan();
  }

  report(): void {
    const { task } = this.#watch;
    const serving: TaskServing = {
      ...listLastingPorts(task, this.#open, this.#before, this.#probes),
      ...(this.#answersWell && { answersWell: true }),
      ...(this.#open.tcp.has(this.#httpPort) && { httpPort: this.#httpPort }),
    };
    if (serving.tcp.length + serving.udp.length > 0 || serving.httpPort || serving.answersWell)
      this.#watch.report({ serving });
  }

  #plan(): void {
    const { task } = this.#watch;
    const { ports } = this.#service;
    const labels = withoutDetectedPort(this.#service.labels);
    const httpPort = chooseHttpPort(labels, this.#open.tcp, this.#imagePorts ?? []);
    const routed = this.#deps.routedPortsOf({ ...labels, 'shoal.http.task-ports': `${httpPort}` });
    this.#httpPort = httpPort;
    // A task without an overlay has no address to ask, and no flow reaches it by a balancer.
    this.#probes =
      task.networks.length === 0
        ? []
        : listProbes({ labels, ports, httpPort, routed }, task.predecessor);
  }

  async #findLack(): Promise<Lack | undefined> {
    const { task, netns } = this.#watch;
    const closed = this.#probes.find(({ port }) => !this.#open.tcp.has(port));
    if (closed !== undefined) return { kind: 'closed', port: closed.port };
    const usual = readLabel('shoal.http.port', withoutDetectedPort(this.#service.labels));
    if (this.#httpPort !== usual && this.#probes.some(({ port }) => port === this.#httpPort)) {
      this.#exposedSinceMs ??= this.ageMs;
      if (this.ageMs - this.#exposedSinceMs < EXPOSED_AFTER_MS)
        return { kind: 'closed', port: usual };
    }
    const address = withoutPrefix(task.networks[0]?.addresses[0] ?? '');
    const statuses: number[] = [];
    for (const probe of this.#probes) {
      const answer = await this.#deps.ask(probe, netns, address);
      const lack = findLackOfProbe(probe, answer);
      if (lack !== undefined) return lack;
      if (typeof answer === 'number' && probe.host !== undefined) statuses.push(answer);
    }
    this.#answersWell = statuses.length > 0 && statuses.every((status) => status < 500);
    return findInheritedLack(this.#open, task.predecessor);
  }

  #hasPublishedPorts(): boolean {
    return this.#service.ports.every(
      ({ protocol, targetPort }) => protocol === 'sctp' || this.#open[protocol].has(targetPort),
    );
  }

  #describe(lack: Lack, waitedMs?: number): string {
    const all = this.#deps.listeningPorts(this.#watch.netns, 'tcp', true);
    const onLoopback = [...all].filter((port) => !this.#open.tcp.has(port));
    return describeLack(lack, this.#open, onLoopback, waitedMs);
  }
}
