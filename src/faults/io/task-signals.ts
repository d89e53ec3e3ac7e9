/**
 * Pauses and kills tasks with signals. Unlike a frozen cgroup, a stopped process can be tied to a descriptor, so the
 * kernel resumes it if the injector dies. Signals also work alike for containers, `host` tasks and rootless labs.
 */
import { attempt } from '../../base/attempt.ts';
import { startTimeOf } from '../../base/io/process-stat.ts';
import { listNamespaceMembers, withDescendants } from '../../base/io/processes.ts';
import { pauseProcess } from '../../dataplane/io/index.ts';
import type { Fault, FaultKind, ServiceTargets, TaskProcess } from '../wire/messages.ts';
import { signalsTasks } from '../wire/syntax.ts';

/** A process can fork while its siblings are being stopped, so the list is read again until it is stable. */
const PASSES_MAX = 8;

export class TaskSignals {
  readonly #count: (faultId: string, tasks: number) => void;
  /** The first pids of the tasks that each active fault has paused. */
  readonly #active = new Map<string, readonly number[]>();
  /** The functions that resume a task's processes, by its first pid. Overlapping faults share an entry. */
  readonly #paused = new Map<number, (() => void)[]>();

  constructor(count: (faultId: string, tasks: number) => void) {
    this.#count = count;
  }

  /** A fault acts each time it becomes active, on the tasks that are running at that moment. */
  update(active: readonly Fault[], processes: ServiceTargets['processes']): void {
    for (const id of this.#active.keys())
      if (!active.some((fault) => fault.id === id)) this.#active.delete(id);
    for (const { id, effect } of active.filter(signalsTasks)) {
      if (this.#active.has(id)) continue;
      const pids = (processes[id] ?? []).filter(isAlive).map(({ pid }) => pid);
      const hit = pids.filter((pid) => this.#signal(effect.kind, pid));
      this.#active.set(id, effect.kind === 'pause' ? hit : []);
      this.#count(id, hit.length);
    }
    const held = new Set([...this.#active.values()].flat());
    for (const [pid, resumers] of this.#paused) {
      if (held.has(pid)) continue;
      this.#paused.delete(pid);
      // Children first, so that no parent finds its child stopped.
      for (const resume of resumers.reverse()) resume();
    }
  }

  /** A task that is held down is only counted. Its agent stops it, and so does not take the exit for a failure. */
  #signal(kind: FaultKind, pid: number): boolean {
    if (kind === 'pause') return this.#pause(pid);
    return kind !== 'kill' || kill(pid);
  }

  #pause(firstPid: number): boolean {
    if (this.#paused.has(firstPid)) return true;
    const resumers: (() => void)[] = [];
    this.#paused.set(firstPid, resumers);
    const stopped = new Set<number>();
    for (let pass = 0; pass < PASSES_MAX; pass++) {
      const running = listProcesses(firstPid).filter((pid) => !stopped.has(pid));
      if (running.length === 0) break;
      for (const pid of running) {
        const resume = attempt(() => pauseProcess(pid));
        if (resume === undefined) return false;
        resumers.push(resume);
        stopped.add(pid);
      }
    }
    return true;
  }
}

const isAlive = ({ pid, startTime }: TaskProcess) => pid > 1 && startTimeOf(pid) === startTime;

/** The first process takes the task's others with it. */
const kill = (pid: number) => attempt(() => process.kill(pid, 'SIGKILL')) === true;

/** The descendants of a process, parents first, and the rest of its PID namespace unless it shares ours. */
function listProcesses(firstPid: number): number[] {
  const found = withDescendants([firstPid]);
  const members = listNamespaceMembers(firstPid, 'pid');
  if (!members.includes(process.pid)) for (const pid of members) found.add(pid);
  return [...found];
}
