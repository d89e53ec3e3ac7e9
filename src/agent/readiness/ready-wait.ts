/**
 * Waits until a newly started task is ready to serve, or has failed.
 *
 * A rolling update stops old tasks as new ones become ready, so accepting a broken task causes an outage. But killing a
 * slow one can interrupt a migration. This loop polls the task's listening ports and probe responses, and passes them
 * to `assess`. If the task falls short, the loop asks a manager for "evidence": how the previous version and the other
 * replicas respond to the same probes right now.
 *
 * A task that becomes ready promptly causes no request to a manager. `ReadyTimeout` handles one that does not.
 *
 * See ADR 62.
 */

import {
  assess,
  type Lack,
  LISTEN_GRACE_MS,
  type ReadinessWatch,
  type UnreadyTask,
} from '../../runtime/index.ts';
import { EvidencePoller } from './evidence-poller.ts';
import { ReadyTimeout } from './ready-timeout.ts';
import type { ReadinessDependencies, WatchedTask } from './watched-task.ts';

/**
 * A starting task is polled at intervals of a tenth of its age, clamped between `min` and `max`. Once its readiness
 * timeout has passed, the upper bound is `overdue` instead.
 */
const POLL_MS = { min: 20, max: 500, overdue: 2000 };
/**
 * A new task's readiness is judged by comparing it with the service's other tasks. This is how long to wait for their
 * current probe results before deciding without them. `replacing` applies if the task replaces an earlier one.
 */
const EVIDENCE_WAIT_MS = { replacing: 30_000, otherwise: LISTEN_GRACE_MS };

/** Polls a new task until it is ready or has failed. */
export class ReadyWait {
  readonly #task: WatchedTask;
  readonly #watch: ReadinessWatch;
  readonly #deps: ReadinessDependencies;
  readonly #evidence: EvidencePoller;
  readonly #timeout: ReadyTimeout;
  #isAnnounced = false;

  constructor(task: WatchedTask, watch: ReadinessWatch, dependencies: ReadinessDependencies) {
    this.#task = task;
    this.#watch = watch;
    this.#deps = dependencies;
    this.#timeout = new ReadyTimeout(task, watch, dependencies);
    this.#evidence = new EvidencePoller((withVipUsage) =>
      dependencies.requestEvidence(watch.task.id, withVipUsage),
    );
  }

  /** @returns Why the task has failed, or `undefined` once it is ready. Rejects if the watch is aborted. */
  async run(): Promise<string | undefined> {
    const task = this.#task;
    const { task: assigned, isHealthy, signal } = this.#watch;
    const { predecessor } = assigned;
    if (task.probes.length === 0 && task.service.ports.length === 0 && !predecessor)
      return undefined;
    const hostPorts = assigned.ports.filter(({ publishMode }) => publishMode === 'host');
    for (;;) {
      // Read the task's age before probing it. Otherwise, if the agent stalled after the probe, an old failed result
      // would be paired with an age past the timeout, and would fail a task that has since become ready.
      const { ageMs } = task;
      await task.look(true);
      const { limitMs, open, results } = task;
      const waitMs = EVIDENCE_WAIT_MS[predecessor ? 'replacing' : 'otherwise'];
      const { blocking, ...excused } = assess({
        ...{ ageMs, limitMs, open, results, predecessor, isHealthy },
        published: [...task.service.ports, ...hostPorts],
        evidence: this.#evidence.read(ageMs, Math.min(waitMs, limitMs / 4)),
      });
      const [lack] = blocking;
      const isReady =
        ageMs < LISTEN_GRACE_MS ? !lack && this.#hasPublishedPorts() : !lack || limitMs === 0;
      if (isReady) {
        if (limitMs > 0) task.excused = excused;
        this.#timeout.withdrawReport();
        return void task.report();
      }
      if (lack && limitMs > 0) {
        this.#refreshEvidence(blocking, ageMs);
        const error = this.#timeout.check(
          lack,
          () => this.#describe(lack),
          this.#evidence.current,
          ageMs,
        );
        if (error !== undefined) return error;
        // A measurement takes seconds, so the task is probed again before the result is used.
        if (await this.#timeout.measureIfAsked(this.#isAnnounced && lack.kind === 'response'))
          continue;
        await this.#announceIfAlone(blocking, ageMs);
      }
      const pauseMsMax = limitMs > 0 && ageMs > limitMs ? POLL_MS.overdue : POLL_MS.max;
      await this.#deps.pause(Math.min(Math.max(ageMs / 10, POLL_MS.min), pauseMsMax), signal);
    }
  }

  /**
   * Asks a manager how the service's other replicas respond to the probes that this task is failing, to tell whether
   * the failure is specific to it. Asks immediately after an error response, but for a closed port only after a grace
   * period, since most tasks open their ports within seconds.
   */
  #refreshEvidence(blocking: readonly Lack[], ageMs: number): void {
    const has = (kind: Lack['kind']) => blocking.some((lack) => lack.kind === kind);
    if (has('response') || ageMs >= Math.min(LISTEN_GRACE_MS, this.#task.limitMs / 4))
      this.#evidence.refreshIfDue(ageMs, has('inherited'));
  }

  /**
   * Adds a task that is not ready to the load balancers if no other replica is serving, since clients have no
   * alternative. URLs or ports other than the probed one may already work, and clustered programs may become ready only
   * after their replicas can reach each other.
   */
  async #announceIfAlone(blocking: readonly Lack[], ageMs: number): Promise<void> {
    if (this.#isAnnounced || blocking.some(({ kind }) => kind === 'closed' || kind === 'check'))
      return;
    const evidence = this.#evidence.current;
    const isAlone = evidence
      ? evidence.peers.length === 0 && !evidence.previous?.isRunning
      : this.#watch.task.predecessor?.isLast;
    const isListening = this.#task.open.tcp.size > 0 && this.#hasPublishedPorts();
    if (!isAlone || (!isListening && ageMs < LISTEN_GRACE_MS)) return;
    this.#isAnnounced = true;
    // Report the task's ports first: the HTTP proxy needs them to route requests to it.
    this.#task.report();
    await this.#watch.announce();
  }

  #hasPublishedPorts(): boolean {
    const { service, open } = this.#task;
    return service.ports.every(
      ({ protocol, targetPort }) => protocol === 'sctp' || open[protocol].has(targetPort),
    );
  }

  #describe(lack: Lack): UnreadyTask {
    const { open } = this.#task;
    const { netns, task } = this.#watch;
    const all = this.#deps.listeningPorts(netns, 'tcp', true);
    // Re-read the reachable ports. Otherwise one that opened since the last poll would be misreported as loopback-only.
    const reachable = this.#deps.listeningPorts(netns, 'tcp');
    return {
      lack,
      open,
      onLoopback: all
        .values()
        .filter((port) => !reachable.has(port))
        .toArray(),
      service: task.serviceName,
      isUpdate: task.predecessor !== undefined && !this.#evidence.current?.previous?.isSameVersion,
    };
  }
}
