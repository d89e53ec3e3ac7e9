import { randomBytes } from 'node:crypto';
import type { Logger } from '../../base/logger.ts';
import type { Manager } from '../../control/index.ts';
import { readOwnership } from '../../model/temporary-objects.ts';

const SWEEP_INTERVAL_MS = 1000;

/**
 * Removes the temporary objects of operations that have ended, also by a crash. Every manager sweeps while any exist.
 *
 * An operation inside a manager opens a run, and labels its objects with it. That manager removes the objects of each run
 * that is not open, which includes all runs from before a restart. The others do so once it has been unreachable for the
 * grace period. A client labels its service with a lease instead, which each update renews.
 *
 * Time is counted in sweeps, so neither a clock step nor a suspended agent ends a grace period early.
 */
export class TemporaryObjects {
  readonly #log: Logger;
  readonly #openRuns = new Set<string>();
  #manager: Manager | undefined;
  /** By object id: the time since its owner was last reachable, or since its lease was renewed. */
  #idle = new Map<string, { readonly version: number; readonly ms: number }>();
  #timer: NodeJS.Timeout | undefined;

  constructor(log: Logger) {
    this.#log = log;
  }

  watch(manager: Manager): void {
    this.#manager = manager;
    manager.onEnd(() => {
      if (this.#manager === manager) this.#manager = undefined;
    });
    manager.onChange((changes) => {
      for (const { table, after } of changes) {
        const mayBeTemporary = table === 'config' || table === 'network' || table === 'service';
        if (mayBeTemporary && after && readOwnership(after.spec)) this.#schedule();
      }
    });
    this.#schedule();
  }

  /** Returns the run's id, and the label value for its objects. They are removed when `ended` aborts. */
  openRun(manager: Manager, ended: AbortSignal): { readonly id: string; readonly run: string } {
    ended.throwIfAborted();
    const id = randomBytes(4).toString('hex');
    const run = `${manager.group.nodeId}/${id}`;
    this.#openRuns.add(run);
    ended.addEventListener('abort', async () => {
      this.#openRuns.delete(run);
      for (const object of listObjects(manager)) if (object.run === run) await object.remove();
    });
    return { id, run };
  }

  #schedule(): void {
    this.#timer ??= setTimeout(async () => {
      if (this.#manager)
        await this.sweep(this.#manager).catch((err) =>
          this.#log.warn({ err }, 'temporary objects not swept'),
        );
      this.#timer = undefined;
      if (this.#manager && listObjects(this.#manager).length > 0) this.#schedule();
    }, SWEEP_INTERVAL_MS).unref();
  }

  async sweep(manager: Manager): Promise<void> {
    const measureIdleMs = ({ id, version, run }: TemporaryObject, elapsedMs = 0) => {
      const before = this.#idle.get(id);
      const isAlive =
        run === undefined ? before?.version !== version : isReachable(manager, ownerOf(run));
      return isAlive ? 0 : (before?.ms ?? 0) + elapsedMs;
    };
    const isAbandoned = (object: TemporaryObject) =>
      object.run !== undefined && ownerOf(object.run) === manager.group.nodeId
        ? !this.#openRuns.has(object.run)
        : measureIdleMs(object) >= object.graceMs;
    const objects = listObjects(manager);
    this.#idle = new Map(
      objects.map((one) => [
        one.id,
        { version: one.version, ms: measureIdleMs(one, SWEEP_INTERVAL_MS) },
      ]),
    );
    // This manager may have been cut off from the updates, so it catches up and then checks again.
    if (!objects.some(isAbandoned) || (await manager.fresh()) !== undefined) return;
    for (const { name, remove } of listObjects(manager).filter(isAbandoned))
      if (await remove()) this.#log.info({ object: name }, 'temporary object removed');
  }
}

const ownerOf = (run: string) => run.slice(0, run.indexOf('/'));

function isReachable(manager: Manager, nodeId: string): boolean {
  const node = manager.node(nodeId);
  return node?.manager !== undefined && node.state === 'ready';
}

type TemporaryObject = ReturnType<typeof listObjects>[number];

/** Lists services first, because they use the others. `remove` resolves to false if the next sweep must retry. */
function listObjects(manager: Manager) {
  const removeNetwork = async (id: string) => {
    // An endpoint's address stays allocated while its node is unreachable; each refusal would be a log entry.
    if (manager.attachments().some(({ networkId }) => networkId === id))
      throw new Error('the network is in use');
    await manager.removeNetwork(id);
  };
  const kinds = [
    { objects: manager.services(), remove: (id: string) => manager.removeService(id) },
    { objects: manager.networks(), remove: removeNetwork, needsRun: true },
    {
      objects: manager.configs(),
      remove: (id: string) => manager.removeConfig(id),
      needsRun: true,
    },
  ];
  return kinds.flatMap((kind) =>
    kind.objects.flatMap(({ id, version, spec }) => {
      const ownership = readOwnership(spec);
      if (ownership === undefined || (kind.needsRun && ownership.run === undefined)) return [];
      const remove = () =>
        kind.remove(id).then(
          () => true,
          () => false,
        );
      return [{ ...ownership, id, version, name: spec.name, remove }];
    }),
  );
}
