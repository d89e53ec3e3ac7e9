/** Asks the connected manager, for as long as a step's faults last, whether they are still in effect. */
import { AgentClient } from '../cli/client/agent-client.ts';
import { ignoreCliError } from '../cli/error.ts';
import { interruptsAgent } from '../faults/wire/syntax.ts';
import { formatMs } from './core/assertions.ts';
import { FaultEffect } from './core/effect.ts';
import { isOnFirstSide, type SidedFault } from './core/exposure.ts';
import type { Window } from './core/recording.ts';
import type { RunState } from './run-state.ts';
import type { ScenarioTask } from './tasks.ts';

export const POLL_MS = 300;
const LIST_TIMEOUT_MS = 2_000;

/** Each function returns `undefined` if the manager does not respond. */
export interface EffectSources {
  tasks(): Promise<readonly ScenarioTask[] | undefined>;
  faultIds(): Promise<readonly string[] | undefined>;
}

/** The connected manager has a part of each fault, so no request crosses a partition. */
export async function listFaultIds(socketPath: string): Promise<string[] | undefined> {
  const parts = await new AgentClient(socketPath, LIST_TIMEOUT_MS)
    .call('POST', '/shoal/v1/faults/control', { op: 'list' })
    .catch(ignoreCliError);
  return parts?.map(({ fault }) => fault.id);
}

const liveOn = (fault: SidedFault, tasks: readonly ScenarioTask[]) =>
  tasks.filter((task) => task.hasProcess && isOnFirstSide(fault, task));

export class EffectWatch<Started extends SidedFault = SidedFault> {
  readonly faults: readonly (Started & { readonly effect: FaultEffect })[];
  readonly #state: RunState;
  readonly #sources: EffectSources;
  #isStopped = false;

  /** @param running The tasks from just before the faults. */
  constructor(
    state: RunState,
    sources: EffectSources,
    started: readonly Started[],
    running: readonly ScenarioTask[],
  ) {
    const startMs = state.now();
    this.#state = state;
    this.#sources = sources;
    this.faults = started.map((one) => ({
      ...one,
      effect: new FaultEffect(one.fault, startMs, liveOn(one, running)),
    }));
  }

  /** When the last of the effects ends, as far as is known by now. Infinite without faults. */
  get endMs(): number {
    const ends = this.faults.map(({ effect }) => effect.window().toMs);
    return ends.length === 0 ? Infinity : Math.max(...ends);
  }

  /** Polls until the effects end, `stop` is called, or the run is aborted. */
  async follow(): Promise<void> {
    while (!this.#isStopped && this.faults.length > 0 && this.#state.now() < this.endMs) {
      await Promise.all([this.observeFaults(), this.observeTasks()]);
      await this.#state.sleep(POLL_MS).catch(() => this.stop());
    }
  }

  /** Later responses are ignored, so that the step's own removal of its faults is not an early end. */
  stop(): void {
    this.#isStopped = true;
  }

  async observeFaults(): Promise<void> {
    const mayBeDown = this.faults.some(
      ({ fault }) => !fault.between && interruptsAgent(fault.effect.kind),
    );
    if (this.faults.length === 0 || mayBeDown) return;
    await this.#ask(this.#sources.faultIds, ({ effect }, request, ids) =>
      effect.observeFaults(request, ids),
    );
  }

  async observeTasks(): Promise<void> {
    if (!this.faults.some(({ effect }) => effect.followsTasks)) return;
    await this.#ask(this.#sources.tasks, (one, request, tasks) =>
      one.effect.observeTasks(request, liveOn(one, tasks)),
    );
  }

  async #ask<Response>(
    source: () => Promise<Response | undefined>,
    apply: (fault: (typeof this.faults)[number], request: Window, response: Response) => void,
  ): Promise<void> {
    const fromMs = this.#state.now();
    const response = await source();
    if (response === undefined || this.#isStopped) return;
    for (const one of this.faults) {
      const { effect, fault } = one;
      const hadEnded = effect.end !== undefined;
      apply(one, { fromMs, toMs: this.#state.now() }, response);
      if (hadEnded || effect.end === undefined) continue;
      const lengthMs = effect.end.atMs - effect.planned.fromMs;
      this.#state.progress(`${fault.text} ended after ${formatMs(lengthMs)}: ${effect.end.reason}`);
    }
  }
}
