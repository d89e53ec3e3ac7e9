import { OPERATION_OUTCOMES, OUTPUT_CHARS_MAX } from '../core/command-outcome.ts';
import type { WriteLedger } from '../core/write-ledger.ts';
import { sendAtRate } from '../requests.ts';
import { messageOf } from '../run-state.ts';
import type { ScenarioTask } from '../tasks.ts';
import { type CommandContext, listReplicas } from './retry.ts';
import type { PlacedOutcome } from './runner.ts';
import { fillCommand, placeholdersIn, placeholdersOf, type UserCommand } from './spec.ts';
import type { SuppliedVariables } from './variables.ts';

const REPLICAS_MAX = 16;
/** A read consumes its values if this many successful ones never return a value twice. One more attempt allows for lag. */
const CONSUMPTION_PROBES = 3;
const PROBE_INTERVAL_MS = 500;

interface ReaderOptions {
  readonly read: UserCommand;
  /** Per second and replica; 0 for a single read at the end. */
  readonly readRate: number;
  readonly variables: SuppliedVariables;
  readonly ledger: WriteLedger;
  /** Returns the services that form one cluster with a task. */
  clusterOf(target: string): readonly string[];
}

/** Runs the `read` of `writes` on every replica, and records the results. */
export class Reader {
  readonly #context: CommandContext;
  readonly #options: ReaderOptions;
  readonly #readable = new Set<string>();
  #isRepeatable: boolean;
  #readableAtStart = 0;

  constructor(context: CommandContext, options: ReaderOptions) {
    this.#context = context;
    this.#options = options;
    this.#isRepeatable = options.readRate > 0;
  }

  get isRepeatable(): boolean {
    return this.#isRepeatable;
  }

  /** The number of places that are read repeatedly. */
  get replicaCount(): number {
    const { variables, read } = this.#options;
    return this.#isRepeatable && variables.areKnown(placeholdersOf(read))
      ? this.#listTasks().length
      : 0;
  }

  get command(): UserCommand {
    return fillCommand(this.#options.read, this.#options.variables.values);
  }

  /** @throws CliError */
  refreshVariables(): Promise<void> {
    return this.#options.variables.refresh(placeholdersOf(this.#options.read));
  }

  /**
   * Call this after the warm-up's writes. Excludes the values that are already stored, and detects a read that drains a
   * queue: repeating that during the run would make every write look lost.
   */
  async prepare(): Promise<void> {
    if (!this.#isRepeatable) return;
    const { state, runner } = this.#context;
    const { ledger } = this.#options;
    const error = await this.refreshVariables().catch(messageOf);
    state.signal.throwIfAborted();
    if (error)
      return void state.warnings.add(`reads could not start with the run, because ${error}`);
    const { command } = this;
    const seen = new Set<number>();
    let disjointReads = 0;
    for (let i = 0; i <= CONSUMPTION_PROBES; i++) {
      const { status, stdout } = await runner.run(command, runner.choose(command, 0), state.signal);
      const values = ledger.valuesIn(stdout);
      for (const value of values) ledger.ignore(value);
      if (values.some((value) => seen.has(value))) return;
      for (const value of values) seen.add(value);
      if (seen.size > 0 && status === 'succeeded') disjointReads++;
      if (i > 0 || seen.size === 0) await state.sleep(PROBE_INTERVAL_MS);
    }
    if (disjointReads < CONSUMPTION_PROBES) return;
    this.#isRepeatable = false;
    state.warnings.add(
      "the read seems to remove the values that it prints, so it runs only at the end: set its 'rate' to 0 if that is intended",
    );
  }

  /** Tries each replica before any fault. One that the first fault breaks for good would otherwise pass for an arbiter. */
  async findReadable(): Promise<void> {
    if (this.replicaCount < 2) return;
    const { state, runner } = this.#context;
    const outcomes = await Promise.all(
      this.#listTasks().map(({ task }) => runner.run(this.command, task, state.signal)),
    );
    for (const { place, status } of outcomes) if (status === 'succeeded') this.#readable.add(place);
    this.#readableAtStart = this.#readable.size;
  }

  /** How many of several replicas could be read before any fault. */
  get readableAtStart(): number {
    return this.#readableAtStart;
  }

  wasReadable(place: string): boolean {
    return this.#readable.has(place);
  }

  /** Reads in the background. @returns A function that cancels the running reads, and waits for them. */
  start(): () => Promise<unknown> {
    if (!this.#isRepeatable) return async () => {};
    const { state } = this.#context;
    const { readRate, ledger, variables, read } = this.#options;
    const stopping = new AbortController();
    const signal = AbortSignal.any([state.signal, stopping.signal]);
    const dueMs = new Map<string | undefined, number>();
    const readIfDue = async (task: ScenarioTask | undefined) => {
      const startMs = state.now();
      if (startMs < (dueMs.get(task?.name) ?? 0)) return;
      dueMs.set(task?.name, Infinity);
      const { status } = await this.#read(task, signal);
      // A listing grows with the run. Resting for as long as it took leaves the application time for its writes.
      dueMs.set(task?.name, status === 'succeeded' ? 2 * state.now() - startMs : 0);
    };
    const stop = sendAtRate(readRate, async () => {
      if (ledger.isFull)
        state.warnings.add("the history is full, so reads paused until the end: lower a 'rate'");
      else if (variables.areKnown(placeholdersOf(read)))
        await Promise.all(this.#listTasks().map(({ task }) => readIfDue(task)));
    });
    return () => {
      stopping.abort();
      return stop();
    };
  }

  /** Reads all replicas concurrently. A read that cannot be repeated goes to one, which `turn` selects. */
  readRound(turn: number) {
    const { state, runner } = this.#context;
    const tasks = this.#isRepeatable
      ? this.#listTasks()
      : [{ task: runner.choose(this.command, turn), isNamed: true }];
    return Promise.all(
      tasks.map(async ({ task, isNamed }) => ({
        ...(await this.#read(task, state.signal)),
        isNamed,
      })),
    );
  }

  /** The tasks that the command names come first. A variable such as `{leader}` brings the rest of its cluster. */
  #listTasks() {
    const { command } = this;
    const { read, clusterOf } = this.#options;
    const named = listReplicas(this.#context, command);
    const services = placeholdersIn(read.target).length > 0 ? clusterOf(command.target) : [];
    const peers = services
      .flatMap((target) => listReplicas(this.#context, { ...command, target }))
      .filter(({ name }) => !named.some((task) => task.name === name));
    return [
      ...(named.length > 0 ? named : [undefined]).map((task) => ({ task, isNamed: true })),
      ...peers.map((task) => ({ task, isNamed: false })),
    ].slice(0, REPLICAS_MAX);
  }

  async #read(task: ScenarioTask | undefined, signal: AbortSignal): Promise<PlacedOutcome> {
    const { state, runner } = this.#context;
    const startMs = state.now();
    let result = await runner.run(this.command, task, signal);
    if (result.stdout.length >= OUTPUT_CHARS_MAX) {
      const detail = 'printed more than 16 MiB: list only the values';
      result = { ...result, status: 'failed', detail, stdout: '' };
    }
    const { place, status, stdout } = result;
    const outcome = OPERATION_OUTCOMES[status];
    if (outcome === 'ok') this.#readable.add(place);
    // A read that the end of the steps has cancelled says nothing, unless a fault had blocked it.
    else if (signal.aborted && state.recording.faults.every(({ toMs }) => toMs <= startMs))
      return result;
    this.#options.ledger.addRead({ place, startMs, endMs: state.now(), outcome }, stdout);
    return result;
  }
}
