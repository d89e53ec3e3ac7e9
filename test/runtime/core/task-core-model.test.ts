import t from 'tap';
import { Prng } from '../../../src/base/prng.ts';
import {
  compareTaskStates,
  isTerminal,
  type TaskObject,
  type TaskState,
} from '../../../src/model/service-model.ts';
import type { TaskId } from '../../../src/model/swarm-model.ts';
import type { KnownTask } from '../../../src/runtime/core/runtime.ts';
import { TaskCore } from '../../../src/runtime/core/task-core.ts';
import type {
  ActionOutcome,
  RememberedTask,
  TaskAction,
  TaskInput,
} from '../../../src/runtime/core/task-input.ts';
import { fuzzRuns } from '../../support/fuzz.ts';
import { fc } from '../../support/properties.ts';
import { MESH, taskId, taskObject } from '../../support/tasks.ts';

const CONFIG = { preparesMax: 2, prepareSlotMs: 5000, isolatedMs: 10_000 };
const NAMES = ['a', 'b', 'c', 'd'];
/** Host port of the first task, without a published number. */
const PORT = { protocol: 'tcp', targetPort: 80, publishMode: 'host' } as const;

/** The true state of a task in the simulated runtime. */
interface Real {
  has: 'none' | 'made' | 'live' | 'ended';
  isWired: boolean;
  /** A process holds the task's namespaces. */
  isHeld: boolean;
  pid: number;
  exitCode: number;
}

type Command =
  | { readonly kind: 'assign'; readonly at: number; readonly desired: TaskState }
  | { readonly kind: 'unassign'; readonly at: number }
  | { readonly kind: 'exit'; readonly at: number; readonly exitCode: number }
  | { readonly kind: 'fail-health'; readonly at: number }
  | { readonly kind: 'restart-task'; readonly at: number }
  | { readonly kind: 'toggle-hold'; readonly at: number }
  | { readonly kind: 'managers'; readonly isReachable: boolean }
  | { readonly kind: 'restart' }
  | { readonly kind: 'pass'; readonly ms: number };

/**
 * Simulates a node whose runtime is slow, fails and hangs, depending on a seed. Checks the invariants of tasks at each
 * action and each report.
 */
class World {
  readonly #prng: Prng;
  readonly #trouble: number;
  readonly #real = new Map<TaskId, Real>();
  readonly #reported = new Map<TaskId, RememberedTask>();
  readonly #assigned = new Map<TaskId, TaskObject>();
  readonly #heldDown = new Set<TaskId>();
  /** Unanswered actions of the current core, by task. */
  #pending = new Map<TaskId, number>();
  readonly #events: { readonly atMs: number; readonly run: () => void }[] = [];
  #core: TaskCore;
  #life = 0;
  #isReachable = true;
  #nowMs = 0;
  #pids = 0;
  /** Disables hanging, failures and restarts. */
  isCalm = false;

  constructor(seed: number, trouble: number) {
    this.#prng = new Prng(seed);
    this.#trouble = trouble;
    this.#core = this.#open();
  }

  get isReachable(): boolean {
    return this.#isReachable;
  }

  run(command: Command): void {
    switch (command.kind) {
      case 'assign': {
        const id = taskId(NAMES[command.at] ?? '');
        const before = this.#assigned.get(id);
        const isLater = before && compareTaskStates(before.desiredState, command.desired) > 0;
        const desiredState = isLater ? before.desiredState : command.desired;
        this.#assigned.set(
          id,
          taskObject({
            id: NAMES[command.at] ?? '',
            networks: MESH,
            desiredState,
            ports: command.at === 0 ? [PORT] : [],
          }),
        );
        this.#assign(true);
        break;
      }
      case 'unassign':
        this.#assigned.delete(taskId(NAMES[command.at] ?? ''));
        this.#assign(true);
        break;
      case 'exit':
        this.#exit(taskId(NAMES[command.at] ?? ''), command.exitCode);
        break;
      case 'fail-health': {
        const id = taskId(NAMES[command.at] ?? '');
        if (this.#real.get(id)?.has === 'live')
          this.#step({ kind: 'health', id, health: 'unhealthy' });
        break;
      }
      case 'restart-task':
        this.#step({ kind: 'restart', id: taskId(NAMES[command.at] ?? '') });
        break;
      case 'toggle-hold': {
        const id = taskId(NAMES[command.at] ?? '');
        if (!this.#heldDown.delete(id)) this.#heldDown.add(id);
        this.#assign(true);
        break;
      }
      case 'managers':
        this.#isReachable = command.isReachable;
        this.#step({ kind: 'managers', isReachable: command.isReachable });
        break;
      case 'restart':
        this.#core = this.#open();
        break;
      case 'pass':
        this.pass(command.ms);
    }
  }

  pass(ms: number): void {
    const endMs = this.#nowMs + ms;
    for (let spins = 0; ; spins += 1) {
      if (spins > 20_000) throw new Error('the clock does not advance');
      this.#events.sort((a, b) => a.atMs - b.atMs);
      const event = this.#events[0]?.atMs ?? Number.POSITIVE_INFINITY;
      const deadline = this.#core.nextDeadlineMs() ?? Number.POSITIVE_INFINITY;
      const nextMs = Math.min(event, deadline);
      if (nextMs > endMs) break;
      this.#nowMs = Math.max(this.#nowMs, nextMs);
      if (event <= deadline) this.#events.shift()?.run();
      else {
        this.#step({ kind: 'timeout' });
        const after = this.#core.nextDeadlineMs();
        if (after !== undefined && after <= this.#nowMs)
          throw new Error('the deadline is not in the future');
      }
    }
    this.#nowMs = endMs;
  }

  endAll(): void {
    this.isCalm = true;
    for (const [id, task] of this.#assigned)
      this.#assigned.set(id, { ...task, desiredState: 'shutdown' });
    this.#assign(true);
    this.pass(200_000);
    for (const id of this.#assigned.keys()) {
      if (this.#real.get(id)?.has === 'live') throw new Error(`${id} still runs`);
      if (this.#real.get(id)?.isHeld) throw new Error(`${id} keeps a process`);
      const reported = this.#reported.get(id)?.state ?? 'new';
      if (!isTerminal(reported)) throw new Error(`${id} is ${reported}, not ended`);
    }
    this.#assigned.clear();
    this.#assign(true);
    this.pass(200_000);
    for (const [id, { has }] of this.#real) if (has !== 'none') throw new Error(`${id} is ${has}`);
  }

  /** Starts a new agent on the same runtime. Actions of the old one in progress have taken effect or never will. */
  #open(): TaskCore {
    this.#life += 1;
    for (const { run } of this.#events.splice(0)) if (this.#prng.chance(0.5)) run();
    this.#pending = new Map();
    this.#core = new TaskCore(CONFIG, new Map(this.#reported));
    const tasks = [...this.#real].flatMap(([id, real]): KnownTask[] => {
      if (real.has === 'none') return [];
      real.isWired = false;
      const state = real.has === 'made' ? 'prepared' : real.has === 'live' ? 'running' : 'exited';
      const { pid, exitCode } = real;
      const ended = state === 'exited' ? { exitCode } : {};
      const netns = '/n';
      return [{ id, containerId: id, state, pid, netns, health: 'none', labels: {}, ...ended }];
    });
    // The saved assignments may be lost, which must not end tasks.
    this.#assign(false);
    this.#step({ kind: 'found', runtime: 'host', tasks });
    this.#step({ kind: 'managers', isReachable: this.#isReachable });
    this.#assign(true);
    return this.#core;
  }

  #assign(isConfirmed: boolean): void {
    const isLost = !isConfirmed && this.#prng.chance(0.3);
    const tasks = [...(isLost ? [] : this.#assigned.values())];
    this.#step({
      kind: 'assignments',
      tasks: tasks.map((task) => ({
        task,
        runtime: 'host' as const,
        ...(this.#heldDown.has(task.id) && { hold: {} }),
      })),
      isConfirmed,
    });
  }

  #realOf(id: TaskId): Real {
    const real = this.#real.get(id) ?? {
      has: 'none',
      isWired: false,
      isHeld: false,
      pid: 0,
      exitCode: 0,
    };
    this.#real.set(id, real);
    return real;
  }

  #step(input: TaskInput): void {
    this.#core.step(input, this.#nowMs);
    const { actions, reports, forgotten } = this.#core.takeReady();
    for (const action of actions) this.#perform(action);
    for (const { id, status } of reports) {
      const before = this.#reported.get(id)?.state ?? 'new';
      const isSuspension = (status.suspensions ?? 0) > (this.#reported.get(id)?.suspensions ?? 0);
      const isBack =
        compareTaskStates(status.state, before) < 0 && (isTerminal(before) || !isSuspension);
      if (isBack && (this.#isReachable || !isTerminal(before)))
        throw new Error(`${id} went back from ${before} to ${status.state}`);
      if (isTerminal(before) && isTerminal(status.state) && before !== status.state)
        throw new Error(`${id} ended twice: ${before}, ${status.state}`);
      if (status.state === 'running' && id === taskId(NAMES[0] ?? '') && status.ports === undefined)
        throw new Error(`${id} runs, and its port has no number`);
      if (isTerminal(status.state) && this.#real.get(id)?.has === 'live')
        throw new Error(`${id} is reported as ${status.state} and runs`);
      this.#reported.set(id, status);
    }
    for (const id of forgotten) this.#reported.delete(id);
  }

  #perform(action: TaskAction): void {
    const { id, kind } = action;
    const real = this.#realOf(id);
    if (kind === 'unwire') {
      real.isWired = false;
      return;
    }
    if (kind === 'cancel') return;
    const before = this.#pending.get(id);
    // These are repeated when they time out: they are idempotent, or the task must go.
    const isRepeatable = ['wire', 'choose', 'drain', 'stop', 'release', 'remove'].includes(kind);
    if (before !== undefined && !isRepeatable)
      throw new Error(`${id}: ${kind} while action ${before} is under way`);
    if (kind === 'start') {
      if (real.has === 'live') throw new Error(`${id} would run twice`);
      if (this.#heldDown.has(id)) throw new Error(`${id} would start while it is held down`);
      if (real.has !== 'none' && !real.isHeld)
        throw new Error(`${id} would start after its release`);
      if (!real.isWired) throw new Error(`${id} would start without its networks`);
    }
    if ((kind === 'remove' || kind === 'release') && real.has === 'live')
      throw new Error(`${id}: ${kind} while it runs`);
    if (kind === 'prepare' && real.has === 'live')
      throw new Error(`${id} is prepared while it runs`);
    this.#pending.set(id, action.action);
    this.#later(id, action);
  }

  /** Later the action has its effect and is answered; or neither; or only its effect. */
  #later(id: TaskId, action: Extract<TaskAction, { readonly action: number }>): void {
    const life = this.#life;
    const isHung = !this.isCalm && this.#prng.chance(this.#trouble * 0.2);
    // Only `start` still takes effect when it hangs: the core must handle the process that appears late.
    if (isHung && action.kind !== 'start') return;
    const isFailed = !this.isCalm && this.#prng.chance(this.#trouble * 0.3);
    this.#at(this.#prng.nextBelow(isHung ? 20_000 : 800), () => {
      const outcome = this.#effect(id, action, isFailed);
      if (life !== this.#life) return;
      if (this.#pending.get(id) === action.action) this.#pending.delete(id);
      this.#step({ kind: 'done', id, action: action.action, outcome });
    });
  }

  #effect(id: TaskId, { kind }: TaskAction, isFailed: boolean): ActionOutcome {
    const real = this.#realOf(id);
    switch (kind) {
      case 'prepare':
        if (isFailed) return { kind: 'failed', error: 'no such image' };
        if (real.has === 'none') real.has = 'made';
        real.isHeld = true;
        return { kind: 'prepared', containerId: id, netns: '/n' };
      case 'wire':
        if (isFailed) return { kind: 'failed', error: 'no network' };
        real.isWired = true;
        return { kind: 'done' };
      case 'start':
        if (real.has === 'none') return { kind: 'failed', error: 'no such task', isGone: true };
        if (isFailed) {
          if (real.has === 'made') real.has = 'ended';
          return { kind: 'failed', error: 'no such program', exitCode: 127 };
        }
        this.#pids += 1;
        real.has = 'live';
        real.pid = this.#pids;
        return { kind: 'started', containerId: id, pid: real.pid, health: 'none' };
      case 'choose':
        if (isFailed) return { kind: 'failed', error: 'no free port' };
        return { kind: 'chosen', ports: [{ ...PORT, publishedPort: 40_000 + this.#pids }] };
      case 'stop':
        if (isFailed) return { kind: 'failed', error: 'busy' };
        this.#exit(id, 143);
        return { kind: 'done' };
      case 'release':
        if (isFailed) return { kind: 'failed', error: 'busy' };
        real.isHeld = false;
        return { kind: 'done' };
      case 'remove':
        if (isFailed) return { kind: 'failed', error: 'busy' };
        real.has = 'none';
        real.isHeld = false;
        real.isWired = false;
        return { kind: 'done' };
      default:
        return { kind: 'done' };
    }
  }

  #exit(id: TaskId, exitCode: number): void {
    const real = this.#realOf(id);
    if (real.has !== 'live') return;
    real.has = 'ended';
    real.exitCode = exitCode;
    this.#step({ kind: 'exited', id, exitCode });
  }

  #at(delayMs: number, run: () => void): void {
    this.#events.push({ atMs: this.#nowMs + delayMs, run });
  }
}

const at = fc.nat(NAMES.length - 1);
const command: fc.Arbitrary<Command> = fc.oneof(
  {
    weight: 4,
    arbitrary: fc.record({
      kind: fc.constant('assign' as const),
      at,
      desired: fc.constantFrom<TaskState>(
        'ready',
        'running',
        'running',
        'running',
        'shutdown',
        'remove',
      ),
    }),
  },
  { weight: 1, arbitrary: fc.record({ kind: fc.constant('unassign' as const), at }) },
  {
    weight: 2,
    arbitrary: fc.record({ kind: fc.constant('exit' as const), at, exitCode: fc.nat(2) }),
  },
  { weight: 1, arbitrary: fc.record({ kind: fc.constant('fail-health' as const), at }) },
  {
    weight: 1,
    arbitrary: fc.record({ kind: fc.constant('managers' as const), isReachable: fc.boolean() }),
  },
  { weight: 2, arbitrary: fc.record({ kind: fc.constant('restart-task' as const), at }) },
  { weight: 2, arbitrary: fc.record({ kind: fc.constant('toggle-hold' as const), at }) },
  { weight: 1, arbitrary: fc.constant({ kind: 'restart' as const }) },
  {
    weight: 8,
    arbitrary: fc.record({
      kind: fc.constant('pass' as const),
      ms: fc.oneof(fc.nat(300), fc.nat(3000), fc.nat(30_000)),
    }),
  },
);

t.test(
  'property: a task never runs twice or without its networks, and ends when it must',
  async () => {
    await fc.assert(
      fc.property(
        fc.integer(),
        fc.constantFrom(0, 0.3, 1),
        fc.array(command, { maxLength: 60 }),
        (seed, trouble, commands) => {
          const world = new World(seed, trouble);
          for (const one of commands) world.run(one);
          world.endAll();
        },
      ),
      { numRuns: fuzzRuns(400) },
    );
  },
);
