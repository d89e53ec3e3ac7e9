import { groupBy } from '../../../base/collections.ts';
import type {
  AttachmentId,
  NetworkId,
  NodeId,
  ServiceId,
  TaskId,
} from '../../../model/swarm-model.ts';

/** Remembered removals. An agent that missed more receives all assignments. */
const REMOVALS_MAX = 16_384;

export type Removal =
  | { readonly table: 'network'; readonly id: NetworkId }
  | { readonly table: 'node'; readonly id: NodeId }
  | { readonly table: 'service'; readonly id: ServiceId }
  | { readonly table: 'attachment'; readonly id: AttachmentId; readonly nodeId: NodeId }
  | { readonly table: 'task'; readonly id: TaskId; readonly nodeId: NodeId };

type VersionedRemoval = Removal & { readonly version: number };

const nodeOf = (removal: Removal) => ('nodeId' in removal ? removal.nodeId : undefined);

/**
 * Recently removed rows with the version of their removal. Together with the versions of existing rows
 * this gives the changes since an agent's version.
 */
export class Removals {
  readonly #removals: VersionedRemoval[] = [];
  /** The key `undefined` has the removals that concern all nodes. */
  #byNode = new Map<NodeId | undefined, VersionedRemoval[]>();
  /** Removals up to this version are unknown. */
  #floorVersion: number;

  constructor(version: number) {
    this.#floorVersion = version;
  }

  add(removal: Removal, version: number): void {
    const versioned = { ...removal, version };
    this.#removals.push(versioned);
    this.#byNode.getOrInsertComputed(nodeOf(removal), () => []).push(versioned);
    if (this.#removals.length <= REMOVALS_MAX) return;
    const forgotten = this.#removals.splice(0, REMOVALS_MAX / 4).at(-1);
    this.#floorVersion = Math.max(this.#floorVersion, forgotten?.version ?? 0);
    this.#byNode = groupBy(this.#removals, nodeOf);
  }

  /** Call when the state was replaced by a snapshot. */
  reset(version: number): void {
    this.#removals.length = 0;
    this.#byNode.clear();
    this.#floorVersion = version;
  }

  /** Returns those that concern a node, or `undefined` if removals since `version` may have been forgotten. */
  since(version: number, node: NodeId): readonly Removal[] | undefined {
    if (version < this.#floorVersion) return undefined;
    return [undefined, node].flatMap(
      (key) => this.#byNode.get(key)?.filter((removal) => removal.version > version) ?? [],
    );
  }
}
