import { createSocket, type Socket as UdpSocket } from 'node:dgram';
import { Socket } from 'node:net';
import { askTask } from '../../../agent/readiness/ask-task.ts';
import { attempt } from '../../../base/attempt.ts';
import { groupBy } from '../../../base/collections.ts';
import { errorMessage } from '../../../base/error.ts';
import { waitAtMost } from '../../../base/io/wait-at-most.ts';
import type { Logger } from '../../../base/logger.ts';
import type { Assignments } from '../../../control/index.ts';
import {
  listSilentPeers,
  openTcpClientInNetns,
  openUdpInNetns,
} from '../../../dataplane/io/index.ts';
import {
  REPORTED_PORTS_MAX,
  type ServiceRequests,
} from '../../../health/problems/wire/node-report.ts';
import { type HttpRoute, isProxyTask } from '../../../model/https/http-routes.ts';
import { readLabel } from '../../../model/labels.ts';
import { OutcomeTable } from '../../../model/outcomes.ts';
import { usesHeuristics } from '../../../model/readiness.ts';
import type { TaskNetworks } from '../../../runtime/index.ts';
import {
  ACCESS_LOG,
  findLoggedRoute,
  type LoggedRequest,
  parseAccessEntry,
} from '../core/access-log.ts';
import { RequestCounter } from '../core/request-counter.ts';
import { listServedSites, type ServedSite } from '../core/served-sites.ts';
import { VisitorOutcomes } from '../core/visitor-outcomes.ts';
import type { ErrorCounts, WatchedUpdate } from '../wire/error-counts.ts';
import type { FailedRequest, ReplayFailures, ReplayRequest } from '../wire/replay.ts';
import { replayRequests } from './replay.ts';

/** The kernel keeps some thousand entries for a busy agent, as far as `net.core.rmem_max` allows. */
const RECEIVE_BUFFER_BYTES = 4 << 20;
const STALL_MS = 10_000;
/** A report waits only briefly for a probe. A later answer serves the next report. */
const PROBE_MS = { awaited: 750, max: 5_000 };

/** Counts the requests through this node's tasks of the HTTP proxy (ADR 65). It has no timer. */
export class ProxyRequests {
  /** The key is the name of a service. */
  readonly counters = new Map<string, RequestCounter>();
  readonly outcomes = new OutcomeTable('name');
  /** The stalled requests of each service at the last `findStalls`. */
  stalls: ReadonlyMap<string, number> = new Map();
  readonly #assignments: () => Pick<Assignments, 'services' | 'certificates'>;
  readonly #log: Logger;
  readonly #tasks = new Map<string, { readonly netns: string; readonly socket: UdpSocket }>();
  /** A report waits for each service's running probe until this resolves. */
  readonly #probes = new Map<string, Promise<unknown>>();
  /** Maps a service's id to the value of `shoal.allow-from` that has admitted a client. */
  readonly #admitting = new Map<string, string>();
  readonly #visitors = new WeakMap<RequestCounter, VisitorOutcomes>();
  /** The ids of the services whose heuristics are off. */
  #exempt: ReadonlySet<string> | undefined;
  #sites: Map<string, ServedSite> | undefined;

  constructor(assignments: () => Pick<Assignments, 'services' | 'certificates'>, log: Logger) {
    this.#assignments = assignments;
    this.#log = log;
  }

  /** Returns the networks of tasks, extended by the socket for a proxy's access log. */
  extend(inner: TaskNetworks): TaskNetworks {
    return {
      ...inner,
      wire: (task, netns, endpoint) => {
        if (isProxyTask(task)) this.#listen(task.id, netns);
        return inner.wire(task, netns, endpoint);
      },
      unwire: (id) => {
        this.#forget(id);
        inner.unwire(id);
      },
    };
  }

  /** Applies changed assignments. */
  update(): void {
    this.#sites = undefined;
    this.#exempt = undefined;
    for (const [id, value] of this.#admitting) {
      if (value === this.#readAllowFrom(id)) continue;
      this.#admitting.delete(id);
      this.outcomes.tally(id).totals.admitted = 0;
    }
    if (this.counters.size === 0) return;
    const names = new Set(this.#assignments().services.map(({ name }) => name));
    for (const name of this.counters.keys()) if (!names.has(name)) this.counters.delete(name);
  }

  /** Returns the services with recent or stalled requests. Those with the most failures come first. */
  async report(): Promise<ServiceRequests[]> {
    await this.findStalls();
    const nowMs = performance.now();
    const failed = ({ counts, stalled }: ServiceRequests) =>
      counts['5xx'] + counts.unanswered + stalled;
    return Array.from(this.counters, ([service, counter]) => ({
      service,
      ...counter.sumRecent(nowMs),
      stalled: this.stalls.get(service) ?? 0,
    }))
      .filter(({ counts, stalled }) => stalled > 0 || Object.values(counts).some(Boolean))
      .sort((a, b) => failed(b) - failed(a))
      .slice(0, REPORTED_PORTS_MAX);
  }

  /**
   * Caddy logs a request only at its end. Each has its own connection, so the kernel knows which ones have no byte of
   * an answer yet. They are long polls if the service answers others, or else a probe.
   */
  async findStalls(): Promise<void> {
    const waiting = [...this.#tasks.values()].flatMap(({ netns }) =>
      (attempt(() => listSilentPeers(netns, STALL_MS)) ?? []).map((vip) => ({ netns, vip })),
    );
    const stalls = new Map<string, number>();
    const sites = waiting.length === 0 ? [] : [...this.#listSites().values()];
    const routes = sites.flatMap((site) => site.routes);
    const checks = Array.from(
      groupBy(waiting, ({ vip }) => vip),
      async ([vip, group]) => {
        const route = routes.find(({ address }) => address === vip);
        if (route === undefined) return;
        const counter = this.#counterOf(route);
        const isSilent = () => performance.now() - counter.answeredAtMs > STALL_MS;
        if (isSilent())
          await (this.#probes.get(route.serviceName) ?? this.#probe(group[0].netns, route));
        if (isSilent()) stalls.set(route.serviceName, group.length);
      },
    );
    await Promise.allSettled(checks);
    this.stalls = stalls;
  }

  countErrors(updates: readonly WatchedUpdate[]): ErrorCounts[] {
    const nowMs = performance.now();
    return updates.flatMap((one) => this.counters.get(one.service)?.countErrors(one, nowMs) ?? []);
  }

  listFailed(service: string): FailedRequest[] {
    const failed = this.counters.get(service)?.replayable.list(performance.now()) ?? [];
    return failed.map(({ host, path, isTls, client }) => ({ host, path, isTls, client }));
  }

  /** Resolves to `undefined` if no failed request of the service can be replayed. */
  async replay(targets: ReplayRequest): Promise<ReplayFailures | undefined> {
    const [proxy] = this.#tasks.values();
    const failed = targets.requests ?? this.listFailed(targets.service);
    const requests = failed.flatMap((request) => {
      const route = findLoggedRoute(this.#listSites(), request);
      return route?.serviceName === targets.service && route.protocol !== 'h2c'
        ? { ...request, route }
        : [];
    });
    return proxy && replayRequests(proxy.netns, targets, requests);
  }

  close(): void {
    for (const id of this.#tasks.keys()) this.#forget(id);
  }

  #listen(id: string, netns: string): void {
    this.#forget(id);
    const warn = (error: unknown) =>
      this.#log.warn({ task: id, error: errorMessage(error) }, 'HTTP requests not counted');
    try {
      const fd = openUdpInNetns(netns, ACCESS_LOG.address, ACCESS_LOG.port);
      const socket = createSocket({ type: 'udp4', recvBufferSize: RECEIVE_BUFFER_BYTES });
      socket.on('error', warn).on('message', (bytes) => this.#count(bytes.toString()));
      this.#tasks.set(id, { netns, socket: socket.bind({ fd }).unref() });
    } catch (error) {
      warn(error);
    }
  }

  #forget(id: string): void {
    this.#tasks.get(id)?.socket.close();
    this.#tasks.delete(id);
  }

  #count(entry: string): void {
    const request = parseAccessEntry(entry);
    const route = request && findLoggedRoute(this.#listSites(), request);
    if (request === undefined || route === undefined) return;
    // The entry may have waited for a frozen agent.
    const endMs = performance.now() - Math.max(0, Date.now() - request.atMs);
    this.#counterOf(route).add(request, endMs);
    // The log has only the address of a trusted proxy, behind which there are many clients.
    if (route.trustedProxies || !this.#counterOf(route).isStray(request, endMs))
      this.#addOutcome(route, request, endMs);
  }

  #addOutcome(route: HttpRoute, request: LoggedRequest, endMs: number): void {
    const { serviceId, allowFrom } = route;
    const { status, isRefusal } = request;
    const tally = this.outcomes.tally(serviceId);
    if (allowFrom !== undefined && status === 403 && isRefusal) tally.add('denied', endMs);
    else if (status === 429) tally.add('limited', endMs);
    else {
      tally.add('connected', endMs);
      const outcome = this.#classify(route, request, endMs);
      if (outcome !== undefined) tally.add(outcome, endMs);
      if (allowFrom === undefined || this.#admitting.has(serviceId)) return;
      this.#admitting.set(serviceId, this.#readAllowFrom(serviceId));
      tally.add('admitted', endMs);
    }
  }

  #classify(route: HttpRoute, request: LoggedRequest, endMs: number) {
    // The proxy's own refusal is neither a maintenance page nor a lost page.
    if (request.isRefusal) return request.status === 503 ? 'error' : 'answered';
    this.#exempt ??= new Set(
      this.#assignments().services.flatMap(({ id, labels }) => (usesHeuristics(labels) ? [] : id)),
    );
    const visitors = this.#visitors.getOrInsertComputed(
      this.#counterOf(route),
      () => new VisitorOutcomes(),
    );
    const outcome = visitors.classify(request, route, !this.#exempt.has(route.serviceId), endMs);
    if (visitors.takeLoopProbe(endMs)) void this.#probeLoop(route, request, visitors);
    return outcome;
  }

  async #probeLoop(route: HttpRoute, { host, isTls }: LoggedRequest, visitors: VisitorOutcomes) {
    const [proxy] = this.#tasks.values();
    if (proxy === undefined || route.protocol === 'h2c') return;
    const { address, port, path, trustedProxies } = route;
    // A proxy in front usually terminates TLS.
    const visitor = { host, scheme: isTls || trustedProxies ? 'https' : 'http' } as const;
    const probe = { kind: 'http', port, path, visitor, timeoutMs: PROBE_MS.max } as const;
    const answer = await askTask(probe, address, () => openTcpClientInNetns(proxy.netns, address));
    visitors.isLooping = answer === 'loop';
  }

  #readAllowFrom(serviceId: string): string {
    const { labels = {} } = this.#assignments().services.find(({ id }) => id === serviceId) ?? {};
    return JSON.stringify(readLabel('shoal.allow-from', labels) ?? []);
  }

  #listSites(): ReadonlyMap<string, ServedSite> {
    const { services, certificates } = this.#assignments();
    this.#sites ??= new Map(listServedSites(services, certificates).map((one) => [one.host, one]));
    return this.#sites;
  }

  #counterOf({ serviceName }: HttpRoute): RequestCounter {
    return this.counters.getOrInsertComputed(serviceName, () => new RequestCounter());
  }

  #probe(netns: string, route: HttpRoute): Promise<unknown> {
    const { address, port, host, path, serviceName } = route;
    const counter = this.#counterOf(route);
    const fd = openTcpClientInNetns(netns, address);
    const socket = new Socket({ fd, readable: true, writable: true });
    socket.setTimeout(PROBE_MS.max, () => socket.destroy());
    socket
      .on('error', () => {})
      .once('data', () => {
        counter.answeredAtMs = performance.now();
        socket.destroy();
      });
    const head = `GET ${path} HTTP/1.1\r\nHost: ${host.replace('*', 'shoal-check')}\r\nUser-Agent: shoal-check\r\n\r\n`;
    socket.connect({ host: address, port }, () => socket.write(head)).unref();
    const closed = new Promise((resolve) => socket.on('close', resolve));
    void closed.then(() => this.#probes.delete(serviceName));
    const awaited = waitAtMost(PROBE_MS.awaited, closed);
    this.#probes.set(serviceName, awaited);
    return awaited;
  }
}
