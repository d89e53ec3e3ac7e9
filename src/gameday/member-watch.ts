/** Watches the application's replicas during a run, and records their downtime and their exits. */
import { ignoreCliError } from '../cli/error.ts';
import type { RecordedWait } from '../faults/watch/healing.ts';
import { untilHealed } from '../faults/watch/healing.ts';
import {
  findExitCause,
  findExitMs,
  isBystander,
  isTested,
  mayBeIntended,
} from './core/exit-causes.ts';
import { type Absence, type EndedTask, MemberLedger } from './core/members.ts';
import type { ExitRecord } from './core/recording.ts';
import { joined, type RunState } from './run-state.ts';
import type { TaskFinder } from './tasks.ts';

const POLL_MS = 500;
/** How long the end of a run waits for a member to return. */
const RETURN_MS_MAX = 60_000;
const LOGS_MAX = 24;

export interface MemberSource extends Pick<TaskFinder, 'sight'> {
  /** Returns the last lines of a task's log. */
  readLog(taskId: string): Promise<readonly string[]>;
}

export class MemberWatch {
  /** Whether the scenario allows missing members, so that a crash loop must not stop it. */
  readonly #toleratesLoss: boolean;
  readonly #requiresAll: boolean;
  readonly #state: RunState;
  readonly #source: MemberSource;
  /** By task id. Read early, because the swarm keeps only a few tasks of a crash loop. */
  readonly #logs = new Map<string, Promise<readonly string[]>>();
  /** The tasks that the current step's faults have hit. */
  #hit: readonly string[] = [];
  #hasSettled = false;
  #services: readonly string[] = [];
  #ledger = new MemberLedger({ tasks: [], services: [] });

  /** @param requiresAll The scenario has an assertion about its members. Otherwise a bystander may keep exiting. */
  constructor(state: RunState, source: MemberSource, toleratesLoss: boolean, requiresAll: boolean) {
    this.#requiresAll = requiresAll;
    this.#state = state;
    this.#source = source;
    this.#toleratesLoss = toleratesLoss;
  }

  /** The running replicas of these services become the members. @throws CliError */
  async fix(services: readonly string[]): Promise<void> {
    if (services.length === 0) return;
    this.#ledger = new MemberLedger(await this.#source.sight(services, 0), (name) =>
      isTested(this.#state.recording, name),
    );
    this.#services = services;
    this.#state.recording.members.push(...this.#ledger.records);
  }

  /** Keeps the last state while a fault makes the manager unavailable. */
  readonly observe = joined(async () => {
    if (this.#services.length === 0) return;
    const epochMs = Date.now() - this.#state.now();
    const sighting = await this.#source.sight(this.#services, epochMs).catch(ignoreCliError);
    if (sighting === undefined) return;
    const known = this.#ledger.ended.length;
    this.#ledger.observe(sighting, this.#state.now());
    for (const { id, ending } of this.#ledger.ended.slice(known))
      if (ending !== 'stopped' && this.#logs.size < LOGS_MAX)
        this.#logs.set(id, this.#source.readLog(id));
  });

  get absent(): Absence[] {
    return this.#ledger.listAbsent(this.#state.now());
  }

  /** Whether the scenario allows missing members, or has itself ended this one for good. */
  isExcused({ isFinal, last }: Absence): boolean {
    if (this.#toleratesLoss) return true;
    return (
      isFinal && last !== undefined && mayBeIntended(this.#state.recording, this.#toExit(last))
    );
  }

  #toExit(task: EndedTask): ExitRecord {
    const { recording } = this.#state;
    const { name, exitCode, error } = task;
    const isDone = task.ending === 'exited' && exitCode === 0 && isBystander(recording, name);
    const cause =
      this.#ledger.isOneOff(task) || isDone ? 'its completion' : findExitCause(recording, task);
    return { atMs: findExitMs(recording, task), task: name, exitCode, error, cause };
  }

  /** Whether it is enough that the member runs now and then. */
  #mayKeepExiting({ name, isRunning, crashes }: Absence): boolean {
    return (
      !this.#requiresAll &&
      (isRunning || crashes > 1) &&
      isBystander(this.#state.recording, name, this.#hit)
    );
  }

  /** The members that no step waits for. */
  get abandoned(): Absence[] {
    return this.absent.filter((one) => this.#isAbandoned(one));
  }

  #isAbandoned({ isFinal, isLooping }: Absence): boolean {
    return isFinal || (isLooping && this.#toleratesLoss);
  }

  #isAwaited(one: Absence): boolean {
    return !this.#isAbandoned(one) && !this.#mayKeepExiting(one);
  }

  /** The members that are awaited, as of now. */
  async #listAwaited(): Promise<Absence[]> {
    await this.observe();
    return this.absent.filter((one) => this.#isAwaited(one));
  }

  /**
   * Waits until `heal` has passed, and each member that crashed has then kept running. One moment of running proves
   * nothing in a crash loop.
   *
   * @param heal Waits for the other conditions, and for the check that it is given.
   * @param hit The tasks on the first side of the step's faults.
   * @returns When `heal` last passed. The time that only confirmed it is not the application's.
   */
  async untilBack(
    waits: RecordedWait[],
    heal: (check: () => Promise<string | undefined>) => Promise<void>,
    hit: readonly string[] = [],
  ): Promise<number> {
    this.#hit = hit;
    const state = this.#state;
    let crash: Absence | undefined;
    const check = async () => {
      // A crash is reported at least once, so that a loop reaches the caller's time limit.
      const down = crash ?? (await this.#listAwaited()).find(({ isRunning }) => !isRunning);
      crash = undefined;
      return down && `${down.name} ${down.reason}`;
    };
    for (;;) {
      await heal(check);
      const [healedAtMs, known] = [state.now(), this.#ledger.ended.length];
      let suspects = this.absent.filter((one) => one.crashes > 0 && this.#isAwaited(one));
      while (suspects.length > 0 && crash === undefined) {
        await state.sleep(POLL_MS);
        const names = suspects.map(({ name }) => name);
        suspects = (await this.#listAwaited()).filter(({ name }) => names.includes(name));
        const ended = this.#ledger.ended.slice(known);
        crash = suspects.find(({ name }) => ended.some((task) => task.name === name));
      }
      if (crash === undefined) return healedAtMs;
      const fromMs = waits.at(-1)?.toMs ?? healedAtMs;
      waits.push({ fromMs, toMs: state.now(), text: `${crash.name} ${crash.reason}` });
    }
  }

  /** Gives each member the time to return, or to crash again. @throws The reason of an abort. */
  async untilSettled(): Promise<void> {
    const state = this.#state;
    const deadlineMs = state.now() + RETURN_MS_MAX;
    const run = async () => {
      await this.observe();
      const one = this.absent.find((one) => !one.isFinal && !this.#mayKeepExiting(one));
      return one && state.now() < deadlineMs ? `${one.name} ${one.reason}` : undefined;
    };
    let reported: string | undefined;
    await untilHealed([{ slow: '', run }], [], {
      now: () => state.now(),
      sleep: (ms) => state.sleep(ms),
      onProblem: (problem) => {
        if (problem !== reported) state.progress(`waiting: ${problem}`);
        reported = problem;
      },
    });
    this.#hasSettled = true;
  }

  /** Completes the recording. Call this after the last step has been recorded. */
  async close(): Promise<void> {
    const { recording } = this.#state;
    this.#ledger.close(this.#state.now(), this.#hasSettled);
    for (const task of this.#ledger.ended) {
      const exit = this.#toExit(task);
      const log = exit.cause === undefined ? await this.#logs.get(task.id) : undefined;
      recording.exits.push({ ...exit, ...(log && { log }) });
      const { downtime = [] } = recording.members.find(({ name }) => name === task.name) ?? {};
      for (const [i, window] of downtime.entries())
        if (window.fromMs === task.endMs) downtime[i] = { ...window, fromMs: exit.atMs };
    }
    recording.exits.sort((a, b) => a.atMs - b.atMs);
  }
}
