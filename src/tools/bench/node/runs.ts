import { randomBytes } from 'node:crypto';
import { conflict } from '../../../api/index.js';
import { errorCode } from '../../../base/error.js';
import type { Manager } from '../../../control/index.js';
import { BENCH_LABEL, BENCH_NAME, runOf } from '../wire/objects.js';
import type { RunAnswer } from '../wire/protocol.js';

const SWEEP_INTERVAL_MS = 1000;
/** Sweeps in a row that must find a run's manager unreachable before other managers remove the run. */
export const UNREACHABLE_SWEEPS = 20;

/** The runs of `shoal bench` that this manager owns, and the removal of what ended runs have left in the swarm. */
export class BenchRuns {
  readonly #open = new Set<string>();
  #manager: Manager | undefined;
  #unreachableSweeps = new Map<string, number>();
  #timer: NodeJS.Timeout | undefined;

  /** Sweeps while objects of a run exist. */
  watch(manager: Manager): void {
    this.#manager = manager;
    manager.onEnd(() => {
      if (this.#manager === manager) this.#manager = undefined;
    });
    manager.onChange((changes) => {
      for (const { table, after } of changes) {
        const mayBeOfRun = table === 'config' || table === 'network' || table === 'service';
        if (mayBeOfRun && after && runOf(after.spec)) this.#schedule();
      }
    });
    this.#schedule();
  }

  /** @param ended Ends the run. @throws ApiError API_CONFLICT during another run. */
  async open(manager: Manager, ended: AbortSignal): Promise<RunAnswer> {
    ended.throwIfAborted();
    const id = randomBytes(4).toString('hex');
    const run = `${manager.group.nodeId}/${id}`;
    const labels = { [BENCH_LABEL]: run };
    this.#open.add(run);
    ended.addEventListener('abort', () => {
      this.#open.delete(run);
      void this.#removeObjects(manager, (other) => other === run);
    });
    try {
      await manager.createConfig({ name: BENCH_NAME, labels }, btoa('A benchmark is running.'));
    } catch (error) {
      if (errorCode(error) !== 'SWARM_NAME_TAKEN') throw error;
      throw conflict(
        `another benchmark is running (the config ${BENCH_NAME} exists): wait until it ends`,
      );
    }
    return { id, labels };
  }

  #schedule(): void {
    this.#timer ??= setTimeout(async () => {
      if (this.#manager) await this.sweep(this.#manager);
      this.#timer = undefined;
      if (this.#manager && objectsOf(this.#manager).length > 0) this.#schedule();
    }, SWEEP_INTERVAL_MS).unref();
  }

  async sweep(manager: Manager): Promise<void> {
    const ownerOf = (run: string) => run.slice(0, run.indexOf('/'));
    const away = objectsOf(manager).filter(({ run }) => {
      const owner = manager.node(ownerOf(run));
      return owner?.manager === undefined || owner.state !== 'ready';
    });
    this.#unreachableSweeps = new Map(
      away.map(({ run }) => [run, (this.#unreachableSweeps.get(run) ?? 0) + 1]),
    );
    await this.#removeObjects(manager, (run) =>
      ownerOf(run) === manager.group.nodeId
        ? !this.#open.has(run)
        : (this.#unreachableSweeps.get(run) ?? 0) >= UNREACHABLE_SWEEPS,
    );
  }

  /** Failures are retried by the next sweep. */
  async #removeObjects(manager: Manager, hasEnded: (run: string) => boolean): Promise<void> {
    for (const { run, remove } of objectsOf(manager))
      if (hasEnded(run)) await remove().catch(() => {});
  }
}

function objectsOf(manager: Manager) {
  const removeNetwork = async (id: string) => {
    // An endpoint's address stays allocated while its node is unreachable; each refusal would be a log entry.
    if (!manager.attachments().some(({ networkId }) => networkId === id))
      await manager.removeNetwork(id);
  };
  const kinds = [
    { objects: manager.services(), remove: (id: string) => manager.removeService(id) },
    { objects: manager.networks(), remove: removeNetwork },
    { objects: manager.configs(), remove: (id: string) => manager.removeConfig(id) },
  ];
  return kinds.flatMap(({ objects, remove }) =>
    objects.flatMap(({ id, spec }) => {
      const run = runOf(spec);
      return run === undefined ? [] : [{ run, remove: () => remove(id) }];
    }),
  );
}
