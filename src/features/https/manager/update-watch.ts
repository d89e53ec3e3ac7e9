import { randomInt } from 'node:crypto';
import { setTimeout as delay } from 'node:timers/promises';
import { coalesce } from '../../../base/io/coalesce.ts';
import { Prng } from '../../../base/prng.ts';
import type { ManagerParts, OwnClock } from '../../../control/index.ts';
import { isProxy } from '../../../model/https/http-routes.ts';
import type { ServiceObject } from '../../../model/service-model.ts';
import { isUntrusted } from '../../../model/untrusted.ts';
import {
  hasHostName,
  hasRollbackTarget,
  isRollingBack,
  isUpdateChecked,
  resolveUpdate,
} from '../../../model/update-config.ts';
import { countRetries, type TrafficFinding } from '../../../model/updates/verdict.ts';
import { sumAfter } from '../core/error-shares.ts';
import { listServiceTasks } from '../core/managed-proxy.ts';
import { findSoleAccuser, type NodeCounts, SecondOpinion } from '../core/second-opinion.ts';
import { VersionComparison } from '../core/version-comparison.ts';
import {
  canCarryTrial,
  listVersionTasks,
  planReplay,
  type VersionTasks,
} from '../core/version-tasks.ts';
import {
  type ErrorCounts,
  INTERVAL_MS,
  WATCHED_UPDATES_MAX,
  type WatchedUpdate,
} from '../wire/error-counts.ts';
import type { FailedRequest, ReplayFailures, ReplayRequest } from '../wire/replay.ts';

/** A large swarm is asked less often, so that the leader sends at most 200 requests a second. */
const ROUND_MS_PER_NODE = 5;

/** Requests to the nodes that run a proxy. They never reject: the result is empty if the node does not respond. */
export interface ProxyNodes {
  countErrors(nodeId: string, updates: readonly WatchedUpdate[]): Promise<readonly ErrorCounts[]>;
  replay(nodeId: string, request: ReplayRequest): Promise<ReplayFailures | undefined>;
  /** Returns the requests that `replay` would repeat. */
  listFailed(nodeId: string, request: ReplayRequest): Promise<FailedRequest[] | undefined>;
}

function isWatched(service: ServiceObject | undefined): boolean {
  const state = service?.updateStatus?.state;
  if (service === undefined || (state !== 'updating' && state !== 'rollback_started')) return false;
  const { spec } = service;
  if (!hasHostName(spec) || !isUpdateChecked(service)) return false;
  const { failureAction } = resolveUpdate(
    spec,
    state === 'updating' ? 'update' : 'rollback',
    service,
  );
  if (isRollingBack(service)) return failureAction !== 'continue';
  return failureAction === 'rollback' && hasRollbackTarget(service);
}

const nameUpdate = ({ id, specVersion, updateStatus }: ServiceObject) =>
  `${id} ${specVersion} ${updateStatus?.startedAtMs}`;

/** A retry keeps the update's baseline, but not its evidence. */
const nameAttempt = (service: ServiceObject) => `${nameUpdate(service)} ${countRetries(service)}`;

/**
 * In the leader, runs a `VersionComparison` for each update of a service with a host name, and gives its findings to
 * the orchestrator (ADR 65).
 */
export class UpdateWatch {
  readonly #group: ManagerParts;
  readonly #proxies: ProxyNodes;
  readonly #unsubscribe: readonly (() => void)[];
  /** These nodes have a request of an earlier round. */
  readonly #asked = new Set<string>();
  /** A slow node's answer waits here for the next verdict. */
  readonly #answers: NodeCounts[] = [];
  /** The key is the name of an attempt. */
  readonly #comparisons = new Map<string, VersionComparison>();
  readonly #opinions = new WeakMap<VersionComparison, SecondOpinion>();
  readonly #prng = new Prng(randomInt(2 ** 32));
  #checkedTerm: number | undefined;
  readonly #run = coalesce(
    () => this.#watch(),
    (err) => this.#group.log.error({ err }, 'update watch failed'),
  );
  #isClosed = false;

  constructor(group: ManagerParts, proxies: ProxyNodes) {
    this.#group = group;
    this.#proxies = proxies;
    const { replica } = group;
    const checkTerm = () => {
      if (!this.#isLeader() || this.#checkedTerm === replica.current.term) return;
      this.#checkedTerm = replica.current.term;
      this.#comparisons.clear();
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

  async #watch(): Promise<void> {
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
      const watched = new Map(this.#listWatched().map((one) => [nameAttempt(one), one]));
      for (const name of this.#comparisons.keys())
        if (!watched.has(name)) this.#comparisons.delete(name);
      for (const service of watched.values())
        try {
          this.#evaluate(
            service,
            answers.filter(({ update }) => update === nameUpdate(service)),
          );
        } catch (error) {
          this.#group.log.error(
            { service: service.spec.name, err: error },
            'update not evaluated: retrying',
          );
        }
      await roundEnd;
    }
    this.#comparisons.clear();
  }

  async #collect(nodeId: string, updates: readonly WatchedUpdate[]): Promise<void> {
    if (this.#asked.has(nodeId)) return;
    this.#asked.add(nodeId);
    const counts = await this.#proxies.countErrors(nodeId, updates);
    // A node must not appear as several.
    const unique = new Map(counts.map((one) => [one.update, { ...one, nodeId }]));
    this.#answers.push(...unique.values());
    this.#asked.delete(nodeId);
  }

  #evaluate(service: ServiceObject, counts: readonly NodeCounts[]): void {
    const { state } = this.#group.replica;
    const nowMs = performance.now();
    const start = {
      isRollback: isRollingBack(service),
      isHeld: service.updateStatus?.hold !== undefined,
    };
    const comparison = this.#comparisons.getOrInsertComputed(
      nameAttempt(service),
      () => new VersionComparison(start, nowMs),
    );
    const tasks = listVersionTasks(state, service);
    const seen = {
      counts,
      hasOldTasks: tasks.old.length > 0,
      canTrial: canCarryTrial(tasks),
      prefersRollback: service.spec.update?.failureAction === 'rollback',
    };
    const opinion = this.#opinions.getOrInsertComputed(comparison, () => new SecondOpinion());
    let decision = comparison.step(seen, nowMs);
    if (decision.action === 'rollback' && !this.#corroborate(service, tasks, counts, opinion))
      decision = { action: 'hold', cause: 'unconfirmed' };
    if (decision.action === 'rollback') decision = { ...decision, canTrial: seen.canTrial };
    this.#report(service, decision);
    const onReplayed = comparison.takeReplay(nowMs);
    if (onReplayed)
      void this.#replay(planReplay(service, tasks, this.#prng), counts).then(onReplayed);
  }

  /** Returns whether a rollback rests on more than one worker's word. If not, asks another proxy. */
  #corroborate(
    service: ServiceObject,
    tasks: VersionTasks,
    counts: readonly NodeCounts[],
    opinion: SecondOpinion,
  ): boolean {
    const { state } = this.#group.replica;
    if (opinion.isConfirmed) return true;
    const runners = new Set<string | undefined>(
      [...tasks.old, ...tasks.new].map(({ nodeId }) => nodeId),
    );
    const isBelieved = (id: string) =>
      runners.has(id) || state.row('node', id)?.spec.role === 'manager';
    const accuser = findSoleAccuser(counts, isBelieved);
    if (accuser === undefined) return true;
    const others = state
      .pick('node', [...this.#listProxyNodes()])
      .filter((node) => node.id !== accuser && node.state !== 'down')
      .filter((node) => isBelieved(node.id) || !isUntrusted(node))
      .map(({ id }) => id);
    const witness = this.#prng.shuffle(others).find(isBelieved) ?? others[0];
    // The only proxy decides what all of the site's clients get anyway.
    if (witness === undefined) return true;
    const request = planReplay(service, tasks, this.#prng);
    const onReplayed = request && opinion.takeReplay(performance.now());
    if (request && onReplayed)
      void this.#proxies.listFailed(accuser, request).then(async (requests) => {
        const failures = await this.#proxies.replay(
          witness,
          requests?.length ? { ...request, requests } : request,
        );
        // Without an old task, both results are those of the new one.
        onReplayed(failures && tasks.old.length === 0 ? { ...failures, old: 0 } : failures);
        if (opinion.isContradicted) this.#group.rejectedClaims.emit('error_counts', accuser);
      });
    return false;
  }

  #report({ id, spec, specVersion, updateStatus }: ServiceObject, finding: TrafficFinding): void {
    const { log, ownClock } = this.#group;
    ownClock?.reportTraffic({ id, specVersion, finding });
    const service = spec.name;
    const isHeld = updateStatus?.hold !== undefined;
    // The findings do not count while the update waits for its stack.
    if (updateStatus?.verdict?.finding?.cause === 'stack-changing') return;
    if (finding.action === 'rollback')
      log.warn({ service, ...finding.shares }, 'update failed: more server errors');
    else if (finding.action === 'hold' && !isHeld)
      log.warn({ service, cause: finding.cause }, 'update held: more server errors');
    else if (finding.action === 'proceed' && isHeld) log.info({ service }, 'held update resumed');
  }

  /** Asks the node that has seen the most errors. */
  async #replay(request: ReplayRequest | undefined, counts: readonly NodeCounts[]) {
    const [worst] = counts
      .map((one) => ({ nodeId: one.nodeId, ...sumAfter([one]) }))
      .sort((a, b) => b.errors - a.errors);
    return request && worst && this.#proxies.replay(worst.nodeId, request);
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

  #describe(service: ServiceObject, clock: OwnClock): WatchedUpdate {
    const nowMs = clock.nowMs();
    const { startedAtMs = nowMs, deferral } =
      clock.times.translateService(service).updateStatus ?? {};
    const runningAtMs = this.#listTasks(service)
      .filter(({ specVersion }) => specVersion === service.specVersion)
      .reduce((firstMs, task) => Math.min(firstMs, task.runningAtMs ?? nowMs), nowMs);
    return {
      service: service.spec.name,
      update: nameUpdate(service),
      ageMs: Math.max(0, nowMs - startedAtMs),
      runningMs: nowMs - Math.max(runningAtMs, Math.min(nowMs, deferral?.retriedAtMs ?? 0)),
    };
  }
}
