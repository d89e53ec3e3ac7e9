/**
 * Waits until a newly started task is ready to serve, or decides that it has failed.
 *
 * A rolling update stops old tasks as new ones become ready, so accepting a broken task causes an outage. But killing a
 * slow one can interrupt a migration. This loop polls the task's listening ports and probe responses, and passes them
 * to `assess`. If the task falls short, the loop asks a manager for "evidence": how the previous version and the other
 * replicas respond to the same probes right now.
 *
 * Invariants:
 * - A timeout that the user has set is never extended.
 * - The default timeout fails a task only if the previous version can take over, and the task has no writable volume.
 *   Otherwise the task keeps waiting, and reports why (a "reprieve").
 * - A task that becomes ready promptly causes no request to a manager.
 *
 * See ADR 62.
 */
import { hasWritableVolume } from '../../model/update-config.js';
import {
  assess,
  BUSY_FACTOR,
  describeFailure,
  describeOverdue,
  describeWait,
  findErrorShare,
  findReprieve,
  type Lack,
  LISTEN_GRACE_MS,
  type ReadinessWatch,
  type Reprieve,
  type UnreadyTask,
} from '../../runtime/index.js';
import { EvidencePoller } from './evidence-poller.js';
import type { ReadinessDependencies, WatchedTask } from './watched-task.js';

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
/**
 * The readiness timeout is extended in steps of this length while the task is still working on its startup, as shown by
 * CPU use or by a log line written within this period.
 */
const BUSY_MS = 30_000;
/** Delay before measuring a task's activity, so that it can finish handling and logging our last probe. */
const AFTER_PROBE_MS = 500;

/** Polls a new task until it is ready or has failed. */
export class ReadyWait {
  readonly #task: WatchedTask;
  readonly #watch: ReadinessWatch;
  readonly #deps: ReadinessDependencies;
  readonly #evidence: EvidencePoller;
  #erringSinceMs: number | undefined;
  #extension: { readonly untilMs: number; readonly reprieve: Reprieve } | undefined;
  #isAnnounced = false;

  constructor(task: WatchedTask, watch: ReadinessWatch, dependencies: ReadinessDependencies) {
    this.#task = task;
    this.#watch = watch;
    this.#deps = dependencies;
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
    for (;;) {
      // Read the task's age before probing it. Otherwise, if the agent stalled after the probe, an old failed result
      // would be paired with an age past the timeout, and would fail a task that has since become ready.
      const { ageMs } = task;
      await task.look(true);
      const { limitMs, open, results } = task;
      const waitMs = EVIDENCE_WAIT_MS[predecessor ? 'replacing' : 'otherwise'];
      const { blocking, ...excused } = assess({
        ...{ ageMs, limitMs, open, results, predecessor, isHealthy },
        published: task.service.ports,
        evidence: this.#evidence.read(ageMs, Math.min(waitMs, limitMs / 4)),
      });
      const [lack] = blocking;
      const isReady =
        ageMs < LISTEN_GRACE_MS ? !lack && this.#hasPublishedPorts() : !lack || limitMs === 0;
      if (isReady) {
        if (limitMs > 0) task.excused = excused;
        return void task.report();
      }
      if (lack && limitMs > 0) {
        this.#refreshEvidence(blocking, ageMs);
        const error = await this.#checkTimeout(lack, ageMs);
        if (error !== undefined) return error;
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
   * Applies the readiness timeout. Returns an error if the task has failed, and otherwise reports what it is waiting
   * for.
   */
  async #checkTimeout(lack: Lack, ageMs: number): Promise<string | undefined> {
    const { limitMs, hasExplicitLimit } = this.#task;
    const share = findErrorShare(lack, hasExplicitLimit);
    this.#erringSinceMs = share === undefined ? undefined : (this.#erringSinceMs ?? ageMs);
    const erringMs = ageMs - (this.#erringSinceMs ?? ageMs);
    const isOverdue = ageMs >= limitMs || erringMs >= limitMs * (share ?? 1);
    const hasVolume = hasWritableVolume(this.#watch.task.spec.container);
    let reprieve = hasExplicitLimit
      ? undefined
      : findReprieve(lack, this.#evidence.current, hasVolume);
    // `bothFail`: the service's previous version fails the readiness probe too, perhaps because a shared dependency is
    // down. Keep pushing the deadline back, so that the new task has time to recover once the old one does.
    if (reprieve === 'bothFail') this.#extension = { untilMs: ageMs + BUSY_MS, reprieve };
    if (isOverdue && !hasExplicitLimit) reprieve ??= await this.#extend(ageMs);
    if (isOverdue && reprieve === undefined) return describeFailure(this.#describe(lack), ageMs);
    if (ageMs < LISTEN_GRACE_MS) return undefined;
    // `reprieve` is the reason why this unready task is allowed to outlast its timeout. The task's status normally
    // shows it only after the timeout. Show it immediately if both the new task and the service's previous version
    // respond to the probe with errors (`bothFail`).
    const message =
      reprieve && (isOverdue || (reprieve === 'bothFail' && lack.kind === 'response'))
        ? describeOverdue(this.#describe(lack), reprieve)
        : describeWait(this.#describe(lack), reprieve ? undefined : limitMs);
    this.#watch.report({ message });
    return undefined;
  }

  /** Extends the timeout of a task that still shows activity, up to `BUSY_FACTOR` times the original. */
  async #extend(ageMs: number): Promise<Reprieve | undefined> {
    if (this.#extension && ageMs < this.#extension.untilMs) return this.#extension.reprieve;
    if (ageMs >= BUSY_FACTOR * this.#task.limitMs) return undefined;
    // Our own probes cause CPU use and log lines. Let those settle and ignore earlier logs, so they do not count as
    // activity.
    const wasProbed = this.#task.results.some(({ answer }) => answer !== undefined);
    if (wasProbed) await this.#deps.pause(AFTER_PROBE_MS, this.#watch.signal);
    if (!(await this.#deps.isWorking(this.#watch.task, wasProbed ? 0 : BUSY_MS))) return undefined;
    this.#extension = { untilMs: ageMs + BUSY_MS, reprieve: 'busy' };
    return 'busy';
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
      onLoopback: [...all].filter((port) => !reachable.has(port)),
      service: task.serviceName,
      canRollBack:
        task.predecessor !== undefined && !this.#evidence.current?.previous?.isSameVersion,
    };
  }
}
