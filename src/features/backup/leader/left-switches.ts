import type { AgentParts } from '../../../agent/swarm/node-feature.ts';
import { errorMessage } from '../../../base/error.ts';
import type { GroupSwitch } from '../../../model/backup/group-switches.ts';

/** Three renewals of a manager that is still at work. */
const UNDECIDED_MS = 30_000;
const RETRY_MS = 10_000;

/** Has the leader finish the switches of group restores whose record has stopped changing. */
export class LeftSwitches {
  readonly #agent: AgentParts;
  /** When to act, by attempt and version. It is infinite while the leader is acting. */
  #dueAtMs = new Map<string, number>();

  constructor(agent: AgentParts) {
    this.#agent = agent;
  }

  update(switches: readonly GroupSwitch[]): void {
    if (switches.length === 0 && this.#dueAtMs.size === 0) return;
    const [known, nowMs] = [this.#dueAtMs, performance.now()];
    this.#dueAtMs = new Map();
    for (const one of switches) {
      const key = `${one.attempt} ${one.version}`;
      const dueAtMs = known.get(key) ?? nowMs + (one.decision ? RETRY_MS : UNDECIDED_MS);
      this.#dueAtMs.set(key, dueAtMs <= nowMs ? Infinity : dueAtMs);
      if (dueAtMs > nowMs) continue;
      this.#finish(one)
        .catch((error) =>
          this.#agent.log.info({ output: errorMessage(error) }, 'restore not finished'),
        )
        .finally(() => this.#dueAtMs.delete(key));
    }
  }

  async #finish(left: GroupSwitch): Promise<void> {
    const { finishSwitch } = await import('../restore/manager/group-switch.ts');
    const { openResolver } = await import('../restore/manager/resolver.ts');
    await finishSwitch(openResolver(this.#agent), left);
  }
}
