/**
 * Lists, for each node, the engine's volumes that hold the data of its pinned replicas. The node keeps them from being
 * pruned. A removed service keeps its pins but not this protection, because deleting its volume is how users start fresh.
 */
import { setOrDelete } from '../../base/collections.ts';
import { listPinnedVolumes, type Pin } from '../../model/pins.ts';
import type { ServiceObject } from '../../model/service-model.ts';
import type { NodeId } from '../../model/swarm-model.ts';
import type { ReadonlyState } from '../store/index.ts';

interface RowChange {
  readonly table: string;
  readonly key: string;
  readonly before?: unknown;
  readonly after?: unknown;
}

type ByNode = ReadonlyMap<NodeId, readonly string[]>;

/** An open claim is for a volume that need not exist yet. */
const listKept = (pin: Pin) => [
  ...listPinnedVolumes(pin).flatMap(({ name, runtime, isOpen }) =>
    runtime === 'host' || isOpen ? [] : name,
  ),
  ...(pin.imageVolumes ?? []).map(({ source }) => source),
];

export class KeptVolumeIndex {
  readonly #state: ReadonlyState;
  readonly #byService = new Map<string, ByNode>();
  readonly #byNode = new Map<NodeId, Map<string, readonly string[]>>();

  constructor(state: ReadonlyState) {
    this.#state = state;
    this.update(undefined);
  }

  of(nodeId: NodeId): string[] {
    return [...new Set([...(this.#byNode.get(nodeId)?.values() ?? [])].flat())].sort();
  }

  /** Returns the nodes whose lists may have changed. @param changes `undefined` if any row may have changed. */
  update(changes: readonly RowChange[] | undefined): NodeId[] {
    const names = changes?.flatMap(({ table, key, before, after }) => {
      if (table === 'service') return ((after ?? before) as ServiceObject).spec.name;
      return table === 'pin' ? key : [];
    }) ?? [
      ...this.#byService.keys(),
      ...[...this.#state.rows('pin')].map(({ service }) => service),
    ];
    return [...new Set(names)].flatMap((name) => this.#refresh(name));
  }

  #refresh(name: string): NodeId[] {
    const state = this.#state;
    const service = state.row('service', state.serviceByName(name) ?? '');
    const pins = service && !service.pendingDelete ? state.row('pin', name)?.pins : undefined;
    const before = this.#byService.get(name);
    const after = new Map<NodeId, string[]>();
    for (const pin of pins ?? [])
      for (const volume of listKept(pin))
        after.getOrInsertComputed(pin.nodeId, () => []).push(volume);
    setOrDelete(this.#byService, name, after.size > 0 ? after : undefined);
    const changed = new Set([...(before?.keys() ?? []), ...after.keys()])
      .values()
      .filter((id) => before?.get(id)?.join() !== after.get(id)?.join())
      .toArray();
    for (const id of changed) {
      const own = this.#byNode.getOrInsertComputed(id, () => new Map<string, readonly string[]>());
      setOrDelete(own, name, after.get(id));
      if (own.size === 0) this.#byNode.delete(id);
    }
    return changed;
  }
}
