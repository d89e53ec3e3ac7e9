/**
 * Decides when `depends_on` lets a deployment write each service.
 *
 * A plain dependency (`service_started`) only has to start: its health check may well need the dependant. But unlike in
 * Compose, a task gets no connections until it is ready, and many programs exit if their first one fails. A dependant
 * therefore gives a started dependency some time to become ready. That wait only delays it, and never fails.
 */

import { entryOf } from '../../base/collections.js';
import type { ServiceSpecJson } from '../client/docker-json.js';
import type { SwarmApi } from '../client/swarm-api.js';
import { about } from '../error.js';
import { DeployOrder } from './order.js';
import { isJob, type ResolvedService } from './update.js';
import { poll, readDependency, type UnmetDependency, type WaitOptions } from './wait.js';

/** The wait of a dependant that the swarm restarts until it works. It spares most of them a crash. */
export const READY_GRACE_MS = 10_000;

/** Yields each service once its dependencies are met; a service that waits delays no other. */
export async function* whenReady(
  api: SwarmApi,
  services: readonly ResolvedService[],
  options: WaitOptions,
): AsyncGenerator<ResolvedService> {
  const order = new DeployOrder(services);
  const gate = new DependencyGate(api, services);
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
  readonly #cautious: ReadonlySet<string>;
  /** When each dependency was first seen started. A restart does not undo that. */
  readonly #startedMs = new Map<string, number>();

  constructor(api: SwarmApi, services: readonly ResolvedService[]) {
    this.#api = api;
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
    for (const service of candidates) {
      const graceMs = this.#cautious.has(service.name) ? Infinity : READY_GRACE_MS;
      const unmet: string[] = [];
      for (const dependency of service.dependsOn) {
        const key = `${dependency.condition} ${dependency.service}`;
        const state = await entryOf(states, key, () => readDependency(this.#api, dependency));
        if (state === undefined || state.progress === 'unhealthy') continue;
        if (state.progress === 'started') entryOf(this.#startedMs, key, () => nowMs);
        const startedMs = state.progress === 'blocked' ? undefined : this.#startedMs.get(key);
        const isMet = startedMs !== undefined && (isLast || nowMs - startedMs >= graceMs);
        if (!isMet) unmet.push(state.text);
      }
      if (unmet.length === 0) ready.push(service);
      else reasons.push(`${service.name}: waiting for ${unmet.join(', ')}`);
    }
    return ready.length > 0 ? { result: ready, text: '' } : { text: reasons.join('; ') };
  }
}
