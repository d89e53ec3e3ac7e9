import { describeOutcome } from '../core/command-outcome.ts';
import type { RequestSample } from '../core/recording.ts';
import { VALUES_PER_RUN } from '../core/write-ledger.ts';
import { sendAtRate } from '../requests.ts';
import type { CommandContext } from './retry.ts';
import type { PlacedOutcome } from './runner.ts';
import { fillCommand, type UserCommand } from './spec.ts';

const CONCURRENT_MAX = 16;

export interface CommandLoadOptions {
  readonly command: UserCommand;
  readonly rate: number;
  readonly variables: ReadonlyMap<string, string>;
  /** `{value}` counts up from here. */
  readonly firstValue: number;
  readonly samples: RequestSample[];
  /** Called instead of `onOutcome`, when a command of the warm-up starts. */
  onWarmUp?(value: number): void;
  onOutcome?(value: number, sample: RequestSample, outcome: PlacedOutcome): void;
}

/** Runs a command at a fixed rate, on each replica in turn. A replica runs one at a time, so slow commands cannot pile up. */
export class CommandLoad {
  readonly #context: CommandContext;
  readonly #options: CommandLoadOptions;
  /** For each task with a running command, the times of the turns that it has missed. */
  readonly #busy = new Map<string, number[]>();
  #started = 0;
  /** Only commands from this number on show that the application works. */
  #provingFrom = 0;
  #problem: string | undefined;
  /** Set while every command so far has failed to start. */
  #startFailure: string | undefined;
  #hasRun = false;

  constructor(context: CommandContext, options: CommandLoadOptions) {
    this.#context = context;
    this.#options = options;
    this.requireSuccess();
  }

  /** @returns A function that stops the load, and waits for running commands. */
  start(): () => Promise<unknown> {
    return sendAtRate(this.#options.rate, (turn) => this.#take(turn));
  }

  /** Sets `problem` until a command that starts from now on has succeeded. */
  requireSuccess(): void {
    this.#provingFrom = this.#started;
    this.#problem = 'none has finished yet';
  }

  get problem(): string | undefined {
    return this.#problem;
  }

  get startFailure(): string | undefined {
    return this.#hasRun ? undefined : this.#startFailure;
  }

  async #take(turn: number): Promise<void> {
    const { state, runner } = this.#context;
    const { variables, firstValue, samples, onWarmUp, onOutcome } = this.#options;
    if (turn >= VALUES_PER_RUN)
      return state.abort(`more than ${VALUES_PER_RUN} commands: lower the rate`);
    const index = this.#started;
    const value = firstValue + index;
    const command = fillCommand(this.#options.command, new Map(variables).set('value', `${value}`));
    const task = runner.choose(command, turn);
    const { id = '', nodeId: node = '' } = task ?? {};
    const [atMs, isMeasured] = [state.now(), state.hasStarted];
    this.#busy.get(id)?.push(atMs);
    if (this.#busy.has(id) || this.#busy.size >= CONCURRENT_MAX) return;
    const missed: number[] = [];
    this.#busy.set(id, missed);
    this.#started++;
    if (!isMeasured) onWarmUp?.(value);
    const outcome = await runner.run(command, task, state.signal);
    this.#busy.delete(id);
    if (state.signal.aborted) return;
    this.#noteHealth(index, outcome);
    if (!isMeasured) return;
    const endMs = state.now();
    const error =
      outcome.status === 'succeeded'
        ? undefined
        : describeOutcome(outcome).replaceAll(`${value}`, '{value}');
    const sample = {
      atMs,
      tookMs: endMs - atMs,
      node,
      error,
      isCommand: true,
      place: outcome.place,
      task: task?.name,
    };
    samples.push(sample);
    onOutcome?.(value, sample, outcome);
    // Without these, an outage of slow failures would weigh less than the same time of quick successes.
    for (const atMs of error === undefined ? [] : missed)
      samples.push({
        atMs,
        tookMs: endMs - atMs,
        node,
        isSkipped: true,
        error: 'not sent: a failing command was still running',
      });
  }

  #noteHealth(index: number, outcome: PlacedOutcome): void {
    const problem =
      outcome.status === 'succeeded' ? undefined : `${outcome.place}: ${describeOutcome(outcome)}`;
    if (index >= this.#provingFrom && this.#problem !== undefined) this.#problem = problem;
    if (outcome.status === 'not-started') this.#startFailure = problem;
    else this.#hasRun = true;
  }
}
