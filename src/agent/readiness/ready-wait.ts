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

/** The pause between two looks is a tenth of the task's age, within these bounds. */
const POLL_MS = { min: 20, max: 500, overdue: 2000 };
/** Without evidence after this time, a task is evaluated by what its assignment says about the previous one. */
const EVIDENCE_WAIT_MS = { replacing: 30_000, otherwise: LISTEN_GRACE_MS };
/** A sign of work extends the timeout by this much, and a log line counts as one for as long. */
const BUSY_MS = 30_000;
/** Time for a program to finish logging the last probe. */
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
      // The age at the start of the look counts, so that a frozen agent fails no task by an old result.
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

  /** Most tasks open their ports within seconds, and cost no request. */
  #refreshEvidence(blocking: readonly Lack[], ageMs: number): void {
    const has = (kind: Lack['kind']) => blocking.some((lack) => lack.kind === kind);
    if (has('response') || ageMs >= Math.min(LISTEN_GRACE_MS, this.#task.limitMs / 4))
      this.#evidence.refreshIfDue(ageMs, has('inherited'));
  }

  /** Reports why the task waits. @returns The error, if it has failed. */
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
    // After an outage that hit both versions, the new one may need a moment longer to recover.
    if (reprieve === 'bothFail') this.#extension = { untilMs: ageMs + BUSY_MS, reprieve };
    if (isOverdue && !hasExplicitLimit) reprieve ??= await this.#extend(ageMs);
    if (isOverdue && reprieve === undefined) return describeFailure(this.#describe(lack), ageMs);
    if (ageMs < LISTEN_GRACE_MS) return undefined;
    // An update that is held by an outage says so immediately.
    const message =
      reprieve && (isOverdue || (reprieve === 'bothFail' && lack.kind === 'response'))
        ? describeOverdue(this.#describe(lack), reprieve)
        : describeWait(this.#describe(lack), reprieve ? undefined : limitMs);
    this.#watch.report({ message });
    return undefined;
  }

  /** Gives an overdue task more time while it is visibly working. */
  async #extend(ageMs: number): Promise<Reprieve | undefined> {
    if (this.#extension && ageMs < this.#extension.untilMs) return this.#extension.reprieve;
    if (ageMs >= BUSY_FACTOR * this.#task.limitMs) return undefined;
    // The work and the log lines that probes cause are no progress.
    const wasProbed = this.#task.results.some(({ answer }) => answer !== undefined);
    if (wasProbed) await this.#deps.pause(AFTER_PROBE_MS, this.#watch.signal);
    if (!(await this.#deps.isWorking(this.#watch.task, wasProbed ? 0 : BUSY_MS))) return undefined;
    this.#extension = { untilMs: ageMs + BUSY_MS, reprieve: 'busy' };
    return 'busy';
  }

  /**
   * While no other task serves, withholding flows helps no client: other paths and ports of the task may work, and the
   * members of a cluster may open their ports only after they have reached each other.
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
    // The routes need the HTTP port.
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
    // Read again, or a port that has opened since the last look would be reported as loopback only.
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
