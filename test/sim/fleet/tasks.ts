import { CoreDriver } from '../../../src/base/io/driver.ts';
import type { Prng } from '../../../src/base/prng.ts';
import type { AssignedTask, TaskReport } from '../../../src/control/wire/task-model.ts';
import { TaskCore } from '../../../src/runtime/core/task-core.ts';
import type {
  ActionOutcome,
  TaskAction,
  TaskInput,
  TaskReady,
} from '../../../src/runtime/core/task-input.ts';

/** A task of the host runtime takes about this long for each action, with the confirmations of other nodes. */
const ACTION_MS: Partial<Record<TaskAction['kind'], number>> = {
  prepare: 100,
  wire: 100,
  start: 50,
  announce: 200,
  drain: 350,
  stop: 50,
  remove: 20,
};

export interface TaskHost {
  readonly prng: Prng;
  after(delayMs: number, act: () => void): void;
  /** Called after each step of the core. */
  report(reports: readonly TaskReport[]): void;
}

/** A node's real `TaskCore`, on a runtime that only takes time. */
export class SimulatedTasks {
  readonly #host: TaskHost;
  readonly #driver: CoreDriver<TaskInput, TaskReady>;

  constructor(host: TaskHost) {
    const limits = { preparesMax: 8, prepareSlotMs: 5_000, isolatedMs: 60_000 };
    this.#host = host;
    this.#driver = new CoreDriver(new TaskCore(limits, new Map()), (ready) => this.#perform(ready));
    this.#driver.input({ kind: 'found', runtime: 'host', tasks: [] });
  }

  assign(assigned: Iterable<AssignedTask>): void {
    const tasks = [...assigned].map((task) => ({ task, runtime: 'host' as const }));
    this.#driver.input({ kind: 'assignments', tasks, isConfirmed: true });
  }

  setReachable(isReachable: boolean): void {
    this.#driver.input({ kind: 'managers', isReachable });
  }

  onCommitted(reports: readonly TaskReport[]): void {
    this.#driver.input({ kind: 'acknowledged', ids: reports.map(({ taskId }) => taskId) });
  }

  #perform({ actions, reports }: TaskReady): void {
    const { prng, after, report } = this.#host;
    for (const one of actions) {
      if (one.kind === 'unwire' || one.kind === 'cancel') continue;
      const { id, action, kind } = one;
      const outcome: ActionOutcome =
        kind === 'prepare'
          ? { kind: 'prepared', containerId: id, netns: id }
          : kind === 'start'
            ? { kind: 'started', containerId: id, pid: 1, health: 'none' }
            : { kind: 'done' };
      after((ACTION_MS[kind] ?? 0) * (0.75 + prng.nextFloat() / 2), () => {
        if (kind === 'stop') this.#driver.input({ kind: 'exited', id, exitCode: 0 });
        this.#driver.input({ kind: 'done', id, action, outcome });
      });
    }
    const atMs = Date.now();
    report(reports.map(({ id, status }) => ({ taskId: id, status: { ...status, atMs } })));
  }
}
