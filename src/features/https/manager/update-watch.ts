import { setTimeout as delay } from 'node:timers/promises';
import type { ManagerParts, OwnClock } from '../../../control/index.js';
import { NAMESPACE_LABEL, type ServiceObject } from '../../../model/service-model.js';
import { writeReason } from '../../../model/task-reasons.js';
import { hasHostName, resolveUpdate } from '../../../model/update-config.js';
import { type ErrorShares, findErrorRise } from '../core/error-shares.js';
import { listServiceTasks } from '../core/managed-proxy.js';
import { isProxy } from '../model/http-routes.js';
import {
  type ErrorCounts,
  INTERVAL_MS,
  WATCHED_UPDATES_MAX,
  type WatchedUpdate,
} from '../wire/error-counts.js';

/** A large swarm is asked less often, so that the leader sends at most 200 requests a second. */
const ROUND_MS_PER_NODE = 5;

/** Resolves to no counts if the node does not answer. Never rejects. */
export type AskErrorCounts = (
  nodeId: string,
  updates: readonly WatchedUpdate[],
) => Promise<readonly ErrorCounts[]>;

const isWatched = (service: ServiceObject | undefined) =>
  service?.updateStatus?.state === 'updating' &&
  !service.isReturning &&
  service.previousSpec !== undefined &&
  hasHostName(service.spec) &&
  resolveUpdate(service.spec).failureAction === 'rollback';

const nameUpdate = ({ id, specVersion, updateStatus }: ServiceObject) =>
  `${id} ${specVersion} ${updateStatus?.startedAtMs}`;

const formatShare = (share: number) => `${Math.round(share * 100)}%`;

/** While the leader updates a service with a host name, it rolls back a version that answers with 5xx (ADR 65). */
export class UpdateWatch {
  readonly #group: ManagerParts;
  readonly #ask: AskErrorCounts;
  readonly #unsubscribe: readonly (() => void)[];
  /** These nodes have a request of an earlier round. */
  readonly #asked = new Set<string>();
  /** A slow node's answer waits here for the next verdict. */
  readonly #answers: ErrorCounts[] = [];
  #checkedTerm: number | undefined;
  #isRunning = false;
  #isClosed = false;

  constructor(group: ManagerParts, ask: AskErrorCounts) {
    this.#group = group;
    this.#ask = ask;
    const { replica } = group;
    const checkTerm = () => {
      if (!this.#isLeader() || this.#checkedTerm === replica.current.term) return;
      this.#checkedTerm = replica.current.term;
      void this.#run();
    };
    this.#unsubscribe = [
      replica.store.watch((changes) => {
        if (changes.some((one) => one.table === 'service' && isWatched(one.after as ServiceObject)))
          void this.#run();
      }),
      replica.onStatus(checkTerm),
    ];
    checkTerm();
  }

  close(): void {
    this.#isClosed = true;
    for (const unsubscribe of this.#unsubscribe) unsubscribe();
  }

  #isLeader(): boolean {
    const { role, leaderReady } = this.#group.replica.current;
    return !this.#isClosed && role === 'leader' && leaderReady;
  }

  #listWatched(): ServiceObject[] {
    if (!this.#isLeader()) return [];
    return [...this.#group.replica.state.rows('service')]
      .filter(isWatched)
      .slice(0, WATCHED_UPDATES_MAX);
  }

  async #run(): Promise<void> {
    if (this.#isRunning) return;
    this.#isRunning = true;
    for (let all = this.#listWatched(); all.length > 0; all = this.#listWatched()) {
      // A new leader has its clock a moment after its election.
      const clock = this.#group.ownClock;
      const updates = clock ? all.map((service) => this.#describe(service, clock)) : [];
      const nodeIds = this.#listProxyNodes();
      const roundMs = Math.max(INTERVAL_MS, ROUND_MS_PER_NODE * nodeIds.size);
      const roundEnd = delay(roundMs, undefined, { ref: false });
      const requests = Array.from(nodeIds, (id) => this.#collect(id, updates));
      await Promise.race([Promise.all(requests), roundEnd]);
      const answers = this.#answers.splice(0);
      for (const service of this.#listWatched()) {
        const name = nameUpdate(service);
        const rise = findErrorRise(answers.filter(({ update }) => update === name));
        if (rise !== undefined) await this.#rollBack(service, rise);
      }
      await roundEnd;
    }
    this.#isRunning = false;
  }

  async #collect(nodeId: string, updates: readonly WatchedUpdate[]): Promise<void> {
    if (this.#asked.has(nodeId)) return;
    this.#asked.add(nodeId);
    this.#answers.push(...(await this.#ask(nodeId, updates)));
    this.#asked.delete(nodeId);
  }

  #listTasks(service: ServiceObject) {
    const { replica, ownClock } = this.#group;
    const tasks = listServiceTasks(replica.state, service);
    return tasks.map((task) => ownClock?.times.translateTask(task) ?? task);
  }

  #listProxyNodes(): Set<string> {
    const tasks = [...this.#group.replica.state.rows('service')]
      .filter(({ spec }) => isProxy(spec.labels))
      .flatMap((proxy) => this.#listTasks(proxy));
    return new Set(
      tasks.flatMap(({ status, nodeId }) => (status.state === 'running' && nodeId) || []),
    );
  }

  /** Returns the time since which the stack's other services that were updated meanwhile have run without a gap. */
  #findStackUpMs({ id, spec }: ServiceObject, sinceMs: number, nowMs: number): number {
    const stack = spec.labels[NAMESPACE_LABEL];
    let upMs = 0;
    for (const other of stack ? this.#group.replica.state.rows('service') : []) {
      if (other.id === id || other.spec.labels[NAMESPACE_LABEL] !== stack) continue;
      const { state, completedAtMs = 0 } = other.updateStatus ?? {};
      const isChanging = state === 'updating' || state === 'rollback_started';
      if (!isChanging && completedAtMs < sinceMs) continue;
      const startsMs = this.#listTasks(other)
        .filter((task) => task.status.state === 'running' && task.desiredState === 'running')
        .map(({ runningAtMs = 0 }) => runningAtMs);
      if (isChanging || startsMs.length > 0) upMs = Math.max(upMs, Math.min(nowMs, ...startsMs));
    }
    return upMs;
  }

  #describe(service: ServiceObject, clock: OwnClock): WatchedUpdate {
    const nowMs = clock.nowMs();
    const { startedAtMs = nowMs } = clock.times.translateService(service).updateStatus ?? {};
    const runningAtMs = this.#listTasks(service)
      .filter(({ specVersion }) => specVersion === service.specVersion)
      .reduce((firstMs, task) => Math.min(firstMs, task.runningAtMs ?? nowMs), nowMs);
    return {
      service: service.spec.name,
      update: nameUpdate(service),
      ageMs: Math.max(0, nowMs - startedAtMs),
      runningMs: nowMs - Math.max(runningAtMs, this.#findStackUpMs(service, startedAtMs, nowMs)),
    };
  }

  async #rollBack({ id, spec, specVersion, updateStatus }: ServiceObject, rise: ErrorShares) {
    const { log } = this.#group;
    const shares = { before: formatShare(rise.before), after: formatShare(rise.after) };
    const message = writeReason('serverErrors', shares);
    try {
      await this.#group.propose({
        kind: 'service_rollback',
        id,
        specVersion,
        updateStatus: { ...updateStatus, state: 'rollback_started', message },
      });
      log.warn({ service: spec.name, ...shares }, 'update rolled back: more server errors');
    } catch (error) {
      log.warn({ service: spec.name, err: error }, 'rollback not saved: retrying');
    }
  }
}
