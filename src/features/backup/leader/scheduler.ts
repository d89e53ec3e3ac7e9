import type { AgentParts } from '../../../agent/swarm/node-feature.ts';
import { errorMessage } from '../../../base/error.ts';
import { addHousekeeping } from '../../../base/io/housekeeping.ts';
import type { Manager } from '../../../control/index.ts';
import type { BackupRow } from '../../../model/backup/state.ts';
import { HoldWatch } from '../core/hold-watch.ts';
import { mayBeInherited, planEvent } from '../core/schedule.ts';
import { findBackups, isUnconfirmed } from '../node/state.ts';
import { LeftSwitches } from './left-switches.ts';

/**
 * Looks for inherited results once for each configuration, because a rebuild may correct the repository's location. It
 * runs beside the scheduler, so that an unreachable repository delays no run.
 */
class Adoption {
  readonly #agent: AgentParts;
  #key: string | undefined;
  #stop = new AbortController();

  constructor(agent: AgentParts) {
    this.#agent = agent;
  }

  update(manager: Manager, row: BackupRow): void {
    if (!mayBeInherited(row)) {
      this.cancel();
      return;
    }
    const key = `${row.era} ${row.run} ${row.configuredAtMs}`;
    if (key === this.#key) return;
    this.cancel();
    this.#key = key;
    this.#stop = new AbortController();
    const { signal } = this.#stop;
    import('./inherited.ts')
      .then(({ adoptResults }) => adoptResults(this.#agent, manager, row, signal))
      .catch((error) =>
        this.#agent.log.info({ output: errorMessage(error) }, 'earlier backups not looked up'),
      );
  }

  cancel(): void {
    this.#key = undefined;
    this.#stop.abort();
  }
}

/**
 * Starts and drives runs while this node is the leader. All progress is in the store, so a new leader resumes a run
 * with the items that have no result yet.
 *
 * @returns A function that stops the scheduler.
 */
export function startScheduler(agent: AgentParts): () => void {
  let current: { readonly stop: AbortController; run?: number } | undefined;
  const adoption = new Adoption(agent);
  const leftSwitches = new LeftSwitches(agent);
  const hold = new HoldWatch();
  const plan = (manager: Manager) => {
    const row = findBackups(manager);
    if (row === undefined) return undefined;
    const [{ era }, nowMs] = [manager.group.member, manager.group.nowMs()];
    const correction = row.era === era ? hold.check(row, nowMs, performance.now()) : undefined;
    const event = correction ?? planEvent(row, era, nowMs);
    return event?.type === 'start' && isUnconfirmed(manager) ? undefined : event;
  };

  async function advance(manager: Manager, work: NonNullable<typeof current>): Promise<void> {
    if ((await manager.fresh()) !== undefined) return;
    const event = plan(manager);
    if (event !== undefined) await manager.group.propose({ kind: 'backup_event', event });
    const row = findBackups(manager);
    if (!row?.isRunning) return;
    work.run = row.run;
    const { BackupRun } = await import('./run.ts');
    await new BackupRun(agent, manager, row, work.stop.signal).complete();
  }

  const stopTicks = addHousekeeping(() => {
    const manager = agent.node.active?.manager;
    const row = manager && findBackups(manager);
    if (row === undefined || manager?.group.replica.status.role !== 'leader') {
      adoption.cancel();
      leftSwitches.update([]);
      return current?.stop.abort();
    }
    adoption.update(manager, row);
    leftSwitches.update(row.switches ?? []);
    if (current?.run !== undefined && !(row.isRunning && row.run === current.run))
      current.stop.abort();
    if (current !== undefined || !(row.isRunning || plan(manager))) return;
    const stop = new AbortController();
    current = { stop };
    advance(manager, current)
      .catch((error) => agent.log.info({ output: errorMessage(error) }, 'backup run interrupted'))
      .finally(() => {
        stop.abort();
        current = undefined;
      });
  });
  return () => {
    stopTicks();
    adoption.cancel();
    current?.stop.abort();
  };
}
