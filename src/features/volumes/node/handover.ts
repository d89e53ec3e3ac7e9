/** A change of a pin names the copies on which the replica goes on, and marks those that it leaves as superseded. */
import { conflict, unavailable } from '../../../api/index.ts';
import type { Manager } from '../../../control/index.ts';
import { type DataMark, toVersion } from '../../../model/data-identity.ts';
import {
  type ChosenCopy,
  findPin,
  isClaimOf,
  listIdentified,
  listPinnedVolumes,
  type PinChange,
} from '../../../model/pins.ts';
import type { VolumeId } from '../storage/local-volumes.ts';
import type { MarkAnswer, MarkRequest } from '../storage/marks.ts';

/** The nodes that could not be asked to mark their copies are asked again this often. */
export const SUPERSEDE_MS = 5_000;

/** Rejects if the node does not answer. */
export type AskMark = (
  nodeId: string,
  volume: VolumeId,
  request: MarkRequest,
) => Promise<MarkAnswer>;

/** With `only` the user has chosen the data of that volume, and of no other. */
type Request = PinChange & { readonly only?: string };

type Store = Pick<Manager, 'services' | 'node' | 'pins' | 'pinsOf' | 'changePins'>;

/** Commits pin changes, then marks the volume copies that a replica left behind as superseded. */
export class Handover {
  readonly #ask: AskMark;
  #superseded = new Set<string>();

  constructor(ask: AskMark) {
    this.#ask = ask;
  }

  /** The store changes first. A mark before it would stop a replica whose move is then refused. */
  async changePins(manager: Store, requests: readonly Request[]): Promise<void> {
    const chosen = [];
    for (const { only, ...change } of requests)
      chosen.push(await this.#choose(manager, change, only));
    await manager.changePins(chosen);
    await this.supersede(manager);
  }

  /** Marks the former copies on all nodes that are ready. Any manager may do it, and more than once. */
  async supersede(manager: Store): Promise<void> {
    const pins = manager.pins().flatMap((row) => row.pins);
    const done = new Set<string>();
    const asked = pins.flatMap(({ hostname, claims = [] }) =>
      claims.flatMap(({ name, runtime, generation, former = [] }) =>
        former.map(async ({ nodeId, id }) => {
          if (id === undefined || runtime === undefined) return;
          const key = [nodeId, name, id, generation].join();
          if (!this.#superseded.has(key)) {
            // A user may have given the old copy to another replica.
            const isTaken = pins.some((pin) => pin.nodeId === nodeId && pin.data.includes(name));
            if (isTaken || manager.node(nodeId)?.state !== 'ready') return;
            await this.#ask(nodeId, { name, runtime }, { supersede: { id, generation, hostname } });
          }
          done.add(key);
        }),
      ),
    );
    await Promise.allSettled(asked);
    this.#superseded = done;
  }

  async #choose(manager: Store, change: PinChange, only?: string): Promise<PinChange> {
    const { service, slot, nodeId, copiedVersion } = change;
    const pin = findPin(manager.pinsOf(service), slot);
    // The store refuses an outdated move.
    if (nodeId === undefined || (copiedVersion ?? pin?.version) !== pin?.version) return change;
    const spec = manager
      .services()
      .find((one) => one.spec.name === service && !one.pendingDelete)?.spec;
    const from = copiedVersion === undefined ? undefined : pin?.nodeId;
    const mounted = spec === undefined ? [] : listIdentified(spec, slot);
    const known = pin === undefined ? [] : listPinnedVolumes(pin);
    const wanted = [...mounted, ...known].filter(
      (one, at, all) =>
        one.name === (only ?? one.name) && at === all.findIndex((other) => isClaimOf(other, one)),
    );
    const volumes: ChosenCopy[] = [];
    for (const { name, runtime } of wanted) {
      const volume = { name, runtime: runtime ?? (await this.#findRuntime(name, from ?? nodeId)) };
      const isNew = !pin?.claims?.some((claim) => isClaimOf(claim, volume) && !claim.isOpen);
      const chosen = await (from
        ? this.#chooseMoved(volume, from, nodeId)
        : this.#choosePresent(volume, nodeId, isNew));
      if (chosen !== undefined) volumes.push(chosen);
    }
    return { ...change, volumes };
  }

  /** A migrated claim may not name the runtime, and its service may have been removed. */
  async #findRuntime(name: string, nodeId: string): Promise<VolumeId['runtime']> {
    const has = async (runtime: VolumeId['runtime']) =>
      (await this.#ask(nodeId, { name, runtime }, {})).exists;
    const [engine, host] = await Promise.allSettled([has('engine'), has('host')]);
    if (engine.status === 'fulfilled' && engine.value) return 'engine';
    // Every node has the host runtime, so only a silent one gives no response for it.
    if (host.status === 'rejected')
      throw unavailable(
        `node ${nodeId} does not respond, so it is unknown which runtime has volume ${name}: try again when it does, or deploy the service first`,
      );
    return host.value ? 'host' : 'engine';
  }

  /** The user has agreed to a missing volume. If the node does not answer, a replica that has had data needs its volume to exist. */
  async #choosePresent(volume: VolumeId, nodeId: string, isNew: boolean): Promise<ChosenCopy> {
    const unknown: MarkAnswer = { exists: !isNew };
    const { exists, mark } = await this.#ask(nodeId, volume, {}).catch(() => unknown);
    return exists ? describeCopy(volume, mark) : { ...volume, generation: 0, isOpen: true };
  }

  async #chooseMoved(volume: VolumeId, from: string, to: string): Promise<ChosenCopy | undefined> {
    const source = await this.#ask(from, volume, {});
    if (!source.exists) return undefined;
    const target = await this.#ask(to, volume, { copyOf: source.mark });
    if (!target.exists)
      throw conflict(
        `the copy of volume ${volume.name} was removed, possibly by a prune: repeat the command`,
      );
    return {
      ...describeCopy(volume, target.mark),
      ...(source.mark && { formerId: source.mark.id }),
    };
  }
}

const describeCopy = (volume: VolumeId, mark: DataMark | undefined): ChosenCopy => ({
  ...volume,
  generation: Math.max(mark?.generation ?? 0, mark?.superseded?.generation ?? 0),
  ...(mark && { version: toVersion(mark) }),
});
