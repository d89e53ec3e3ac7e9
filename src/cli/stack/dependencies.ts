/**
 * Decides when `depends_on` lets a deployment write each service.
 *
 * A plain dependency (`service_started`) only has to start: its health check may well need the dependant. But unlike in
 * Compose, a task gets no connections until it is ready, and many programs exit if their first one fails. A dependant
 * therefore gives a started dependency some time to become ready. That wait only delays it, and never fails.
 */

import { formatWarning } from '../../model/warnings.ts';
import { containerOf, type ServiceSpecJson } from '../client/docker-json.ts';
import type { SwarmApi } from '../client/swarm-api.ts';
import { about } from '../error.ts';
import type { Download } from './download-clock.ts';
import { DeployOrder } from './order.ts';
import { isJob, type ResolvedService } from './update.ts';
import { poll, readDependency, type UnmetDependency, type WaitOptions } from './wait.ts';

/** Covers a database's first start, for a dependant that connects only once. */
export const READY_GRACE_MS = 60_000;

/** Yields each service once its dependencies are met; a service that waits delays no other. */
export async function* whenReady(
  api: SwarmApi,
  services: readonly ResolvedService[],
  options: WaitOptions,
): AsyncGenerator<ResolvedService> {
  const order = new DeployOrder(services);
  const gate = new DependencyGate(api, services, options.print);
  while (order.unblocked.size > 0) {
    const candidates = [...order.unblocked];
    const ready = await about(
      `${candidates[0]?.where}.depends_on`,
      poll(options, (isLast) => gate.findReady(candidates, performance.now(), isLast)),
    );
    for (const service of ready) {
      options.signal.throwIfAborted();
      yield service;
      order.finish(service);
    }
  }
}

/** Returns whether a crash would do lasting harm: fail an update, interrupt a migration, or use up the restarts. */
function isCrashCostly({ isKept, present, runsOnce, spec }: ResolvedService): boolean {
  if (isKept) return false;
  const { Condition, MaxAttempts } = (spec as ServiceSpecJson).TaskTemplate.RestartPolicy ?? {};
  return present !== undefined || runsOnce || isJob(spec) || Condition === 'none' || !!MaxAttempts;
}

/** Returns whether the dependency's health check visibly connects to the dependant, so that waiting is futile. */
function isCalledByCheck(dependency: ResolvedService, { name, spec }: ResolvedService): boolean {
  const { Test = [] } = (containerOf(dependency.spec)['Healthcheck'] ?? {}) as { Test?: string[] };
  const { Networks = [] } = spec['TaskTemplate'] as { Networks?: { Aliases?: string[] }[] };
  const names = new Set([name, ...Networks.flatMap(({ Aliases = [] }) => Aliases)]);
  // Only the client's own arguments count: a later `grep app` names no host.
  const [args = ''] = /\b(?:curl|wget|nc)\s[^|;&]*/.exec(Test.join(' ')) ?? [];
  return args
    .replace(/ (?:-u|--user) \S+/, '')
    .split(/[\s'"]+/)
    .some((word) => names.has(word.replace(/^https?:\/\//, '').split(/[:/]/)[0] ?? ''));
}

/**
 * Returns the services that wait for readiness until the timeout. Their dependencies do too, as does a service that
 * must become healthy: between two crashes it could pass for ready.
 *
 * @param services Dependencies come first.
 */
function findCautious(services: readonly ResolvedService[]): ReadonlySet<string> {
  const names = new Set(services.filter(isCrashCostly).map(({ name }) => name));
  for (const { name, dependsOn } of services.toReversed())
    for (const { service, condition } of dependsOn)
      if (names.has(name) || condition !== 'service_started') names.add(service);
  return names;
}

export class DependencyGate {
  readonly #api: SwarmApi;
  readonly #services: ReadonlyMap<string, ResolvedService>;
  readonly #print: WaitOptions['print'];
  readonly #cautious: ReadonlySet<string>;
  /** When each dependency was first seen started. A restart does not undo that. */
  readonly #startedMs = new Map<string, number>();

  constructor(api: SwarmApi, services: readonly ResolvedService[], print: WaitOptions['print']) {
    this.#api = api;
    this.#services = new Map(services.map((one) => [one.name, one]));
    this.#print = print;
    this.#cautious = findCautious(services);
  }

  /**
   * Returns the candidates that may be written, or else what they wait for. Each dependency is read once.
   *
   * @param isLast The timeout has passed.
   */
  async findReady(candidates: readonly ResolvedService[], nowMs: number, isLast: boolean) {
    const independent = candidates.filter(({ dependsOn }) => dependsOn.length === 0);
    if (independent.length > 0) return { result: independent, text: '' };
    const states = new Map<string, Promise<UnmetDependency | undefined>>();
    const ready: ResolvedService[] = [];
    const reasons: string[] = [];
    const downloads: Download[] = [];
    for (const service of candidates) {
      const unready: string[] = [];
      const unmet: string[] = [];
      for (const dependency of service.dependsOn) {
        const key = `${dependency.condition} ${dependency.service}`;
        const state = await states.getOrInsertComputed(key, () =>
          readDependency(this.#api, dependency),
        );
        if (state === undefined) continue;
        downloads.push(...(state.downloads ?? []));
        const graceMs = this.#chooseGraceMs(service, dependency.service);
        if (graceMs > 0) unready.push(dependency.service);
        if (state.progress === 'unhealthy') continue;
        if (state.progress === 'started') this.#startedMs.getOrInsertComputed(key, () => nowMs);
        const startedMs = state.progress === 'blocked' ? undefined : this.#startedMs.get(key);
        const isMet = startedMs !== undefined && (isLast || nowMs - startedMs >= graceMs);
        if (!isMet) unmet.push(state.text);
      }
      if (unmet.length === 0 && unready.length > 0)
        this.#print(
          formatWarning(
            `${service.name} starts before ${unready.join(', ')} is ready: to wait for that, use 'condition: service_healthy'`,
            'continues_later',
          ),
        );
      if (unmet.length === 0) ready.push(service);
      else reasons.push(`${service.name}: waiting for ${unmet.join(', ')}`);
    }
    return ready.length > 0
      ? { result: ready, text: '' }
      : { text: reasons.join('; '), ...(downloads.length > 0 && { downloads }) };
  }

  #chooseGraceMs(service: ResolvedService, dependencyName: string): number {
    const dependency = this.#services.get(dependencyName);
    if (dependency && isCalledByCheck(dependency, service)) return 0;
    return this.#cautious.has(service.name) ? Infinity : READY_GRACE_MS;
  }
}
