import type { Prng } from '../../../src/base/prng.ts';
import type { TaskServing } from '../../../src/model/readiness.ts';
import {
  compareTaskStates,
  isTerminal,
  type TaskObject,
  type TaskState,
  type TaskStatus,
} from '../../../src/model/service-model.ts';
import type { NodeId, TaskId } from '../../../src/model/swarm-model.ts';
import { isOverdue } from '../../../src/model/updates/overdue.ts';
import { OverdueTracker } from '../../../src/runtime/core/overdue-tracker.ts';
import type { Scheduler } from '../raft/scheduler.ts';
import { Violation } from '../raft/violation.ts';

/** Durations on a node. */
export interface NodeTiming {
  /** Between two states of a starting task. */
  readonly stepMs: readonly [number, number];
  readonly stopMs: readonly [number, number];
  /** Run time of job tasks and crashing tasks. */
  readonly runMs: readonly [number, number];
  readonly clockSkewMs: number;
}

interface Container {
  task: TaskObject;
  state: TaskState;
  exitCode?: number;
  isStopping: boolean;
  isStarting?: boolean;
  serving?: TaskServing;
  overdue?: TaskStatus['overdue'];
  outage?: TaskStatus['outage'];
  /** Incremented to cancel a scheduled step. */
  plan: number;
}

/** How the tasks of an image start and end, as their node sees it. */
export interface SimProgram {
  /** The task stays `starting` for this long. */
  readonly startMs?: number;
  /** Without this the task then fails, because it has crashed or is not ready. */
  readonly serving?: TaskServing;
  readonly crashAfterMs?: number;
  /** Until `readyMs`, the task responds with this status or does not listen. It is visibly working for `worksMs`. */
  readonly unready?: {
    readonly answer: number | undefined;
    readonly worksMs: number;
    readonly readyMs: number;
  };
  /** The task counts as ready, but serves only after this time. */
  readonly outage?: { readonly kind: TaskStatus['outage']; readonly forMs: number };
}

export interface NodeEvents {
  /** A task's process has started or ended. */
  onRunning(node: SimNode, task: TaskObject, isRunning: boolean): void;
  onReport(node: SimNode): void;
}

/**
 * An agent with a runtime. The image selects a task's behaviour: `good` runs, `crash` fails after a
 * while, `flaky` sometimes fails, `bad` never starts, `job` completes. A program
 * in `programs` decides instead.
 */
export class SimNode {
  readonly id: NodeId;
  readonly containers = new Map<TaskId, Container>();
  /** Statuses not acknowledged by the managers yet. */
  readonly unreported = new Map<TaskId, TaskStatus>();
  programs: Readonly<Record<string, SimProgram>> = {};
  isUnchecked = () => false;
  isUp = true;
  isPartitioned = false;
  /** When the node was last unreachable. */
  unreachableAtMs = Number.NEGATIVE_INFINITY;
  #version = -1;
  readonly #time: Scheduler;
  readonly #prng: Prng;
  readonly #timing: NodeTiming;
  readonly #events: NodeEvents;

  constructor(id: NodeId, time: Scheduler, prng: Prng, timing: NodeTiming, events: NodeEvents) {
    this.id = id;
    this.#time = time;
    this.#prng = prng;
    this.#timing = timing;
    this.#events = events;
  }

  get isReachable(): boolean {
    return this.isUp && !this.isPartitioned;
  }

  /** Receives all tasks assigned to the node as of a version of the store. */
  onAssignments(version: number, tasks: readonly TaskObject[]): void {
    if (version < this.#version) return;
    this.#version = version;
    const wanted = new Set(tasks.map(({ id }) => id));
    for (const [id, container] of this.containers)
      if (!wanted.has(id)) {
        this.#end(container, undefined);
        this.containers.delete(id);
        this.unreported.delete(id);
      }
    for (const task of tasks) {
      const container = this.containers.get(task.id);
      if (container !== undefined) container.task = task;
      else if (isTerminal(task.status.state)) continue;
      // The dispatcher withholds a global service's task until the scheduler accepts its node.
      else if (compareTaskStates(task.status.state, 'assigned') < 0) continue;
      else {
        // The process of a task that ran before a crash is lost.
        const isNew = compareTaskStates(task.status.state, 'assigned') <= 0;
        const made: Container = { task, state: 'assigned', isStopping: false, plan: 0 };
        this.containers.set(task.id, made);
        if (!isNew) {
          this.#end(made, 'failed');
          continue;
        }
      }
      this.#advance(this.containers.get(task.id) as Container);
    }
  }

  /** The machine crashes: processes and unreported statuses are lost. */
  crash(): void {
    this.isUp = false;
    for (const container of this.containers.values()) this.#end(container, undefined);
    this.containers.clear();
    this.unreported.clear();
    this.#version = -1;
  }

  #advance(container: Container): void {
    const { task, state } = container;
    if (isTerminal(state) || container.isStopping) return;
    const isJob = task.jobIteration !== undefined;
    const limit = isJob ? 'complete' : 'running';
    if (compareTaskStates(task.desiredState, limit) > 0) {
      this.#stop(container);
      return;
    }
    if (state === 'running') return;
    // A program's start is not begun again by each new assignment.
    if (container.isStarting && state === 'starting') return;
    const plan = ++container.plan;
    if (state === 'ready' && compareTaskStates(task.desiredState, 'running') < 0) return;
    this.#time.after(this.#within(this.#timing.stepMs), () => {
      if (container.plan === plan && this.isUp) this.#step(container);
    });
  }

  #step(container: Container): void {
    const { image } = container.task.spec.container;
    switch (container.state) {
      case 'assigned':
        this.#become(container, 'accepted');
        break;
      case 'accepted':
        this.#become(container, 'preparing');
        break;
      case 'preparing':
        if (image.startsWith('bad')) this.#end(container, 'rejected');
        else this.#become(container, 'ready');
        break;
      case 'ready':
        this.#become(container, 'starting');
        if (this.programs[image] === undefined) break;
        this.#start(container, this.programs[image]);
        return;
      case 'starting':
        this.#become(container, 'running');
        this.#events.onRunning(this, container.task, true);
        this.#run(container, image);
        return;
      default:
        return;
    }
    this.#advance(container);
  }

  #start(
    container: Container,
    { startMs = 100, serving, crashAfterMs, unready, outage }: SimProgram,
  ): void {
    container.isStarting = true;
    const plan = ++container.plan;
    const after = (ms: number, step: () => void) =>
      this.#time.after(ms, () => container.plan === plan && this.isUp && step());
    const isMet = container.task.predecessor?.tcp.every((port) => serving?.tcp.includes(port));
    const finish = () => {
      if (serving === undefined || isMet === false) return this.#end(container, 'failed');
      container.serving = serving;
      if (outage) {
        container.outage = outage.kind;
        after(outage.forMs, () => {
          container.outage = undefined;
          this.#become(container, 'running');
        });
      }
      this.#become(container, 'running');
      this.#events.onRunning(this, container.task, true);
      if (crashAfterMs !== undefined) after(crashAfterMs, () => this.#end(container, 'failed'));
    };
    const tracker = new OverdueTracker({ tcp: [], udp: [], answersWell: true });
    const poll = (ageMs: number) => {
      if (unready === undefined || ageMs >= unready.readyMs) return finish();
      if (this.isUnchecked()) {
        container.outage = unready.answer ? 'errors' : 'closed';
        return finish();
      }
      this.#reportUnready(container, tracker, unready, ageMs);
      after(1000, () => poll(ageMs + 1000));
    };
    after(startMs, () => poll(0));
  }

  /** Models a task whose predecessor served until it was stopped. */
  #reportUnready(
    container: Container,
    tracker: OverdueTracker,
    { answer, worksMs }: NonNullable<SimProgram['unready']>,
    ageMs: number,
  ): void {
    const { ruling, id } = container.task;
    if (ruling?.decision === 'fail' && ruling.ageMs === container.overdue?.ageMs) {
      if (ageMs < worksMs) throw new Violation(`${id} was failed during its migration`);
      this.#end(container, 'failed');
      return;
    }
    const measures =
      ['measure', 'busy'].includes(ruling?.decision ?? '') && tracker.needsMeasurement(ageMs);
    if (measures) tracker.onMeasured(ageMs < worksMs, ageMs);
    const facts = tracker.observe(
      answer ? { kind: 'response', port: 80, route: '', answer } : { kind: 'closed', port: 80 },
      { peers: [], previous: { isRunning: false, isSameVersion: false } },
      ageMs,
    );
    if (!isOverdue(facts) || (container.overdue && !measures)) return;
    container.overdue = { ...facts, lack: 'it does not serve', ports: '80', fix: 'see its logs' };
    this.#become(container, 'starting');
  }

  #run(container: Container, image: string): void {
    const ends = image.startsWith('crash') || image.startsWith('flaky') || image.startsWith('job');
    if (!ends) return;
    const fails =
      image.startsWith('crash') || (image.startsWith('flaky') && this.#prng.chance(0.3));
    if (image.startsWith('flaky') && !fails && container.task.jobIteration === undefined) return;
    const plan = ++container.plan;
    this.#time.after(this.#within(this.#timing.runMs), () => {
      if (container.plan !== plan || !this.isUp) return;
      this.#end(container, fails ? 'failed' : 'complete');
    });
  }

  #stop(container: Container): void {
    container.plan++;
    if (compareTaskStates(container.state, 'starting') < 0) {
      this.#end(container, 'shutdown');
      return;
    }
    container.isStopping = true;
    const plan = container.plan;
    this.#time.after(this.#within(this.#timing.stopMs), () => {
      if (container.plan === plan && this.isUp) this.#end(container, 'shutdown');
    });
  }

  #end(container: Container, state: TaskState | undefined): void {
    container.plan++;
    const ran = container.state === 'running';
    if (state === undefined) container.state = 'shutdown';
    else this.#become(container, state);
    if (ran) this.#events.onRunning(this, container.task, false);
  }

  #become(container: Container, state: TaskState): void {
    container.state = state;
    this.unreported.set(container.task.id, {
      state,
      atMs: this.#time.nowMs + this.#timing.clockSkewMs,
      message: state === 'running' ? 'started' : state,
      ...(container.serving && { serving: container.serving }),
      ...(state === 'starting' && container.overdue && { overdue: container.overdue }),
      ...(container.outage && { outage: container.outage }),
      ...(state === 'failed' && { error: 'task: non-zero exit (1)' }),
    });
    this.#events.onReport(this);
  }

  #within([low, high]: readonly [number, number]): number {
    return low + this.#prng.nextFloat() * (high - low);
  }
}
