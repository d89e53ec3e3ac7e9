import type {
  AttachmentId,
  NetworkId,
  NodeId,
  ServiceId,
  TaskId,
} from '../../../base/swarm-model.js';

/** Remembered removals. An agent that missed more receives all assignments. */
const REMOVALS_MAX = 16_384;

export type Removal =
  | { readonly table: 'network'; readonly id: NetworkId }
  | { readonly table: 'node'; readonly id: NodeId }
  | { readonly table: 'service'; readonly id: ServiceId }
  | { readonly table: 'attachment'; readonly id: AttachmentId; readonly nodeId: NodeId }
  | { readonly table: 'task'; readonly id: TaskId; readonly nodeId: NodeId };

/**
 * Recently removed rows with the version of their removal. Together with the versions of existing rows
 * this gives the changes since an agent's version.
 */
export class Removals {
  readonly #removals: (Removal & { readonly version: number })[] = [];
  /** Removals up to this version are unknown. */
  #floorVersion: number;

  /** @param version Current version of the state. */
  constructor(version: number) {
    this.#floorVersion = version;
  }

  add(removal: Removal, version: number): void {
    this.#removals.push({ ...removal, version });
    if (this.#removals.length <= REMOVALS_MAX) return;
    const forgotten = this.#removals.splice(0, REMOVALS_MAX / 4).at(-1);
    this.#floorVersion = Math.max(this.#floorVersion, forgotten?.version ?? 0);
  }

  /** Call when the state was replaced by a snapshot. */
  reset(version: number): void {
    this.#removals.length = 0;
    this.#floorVersion = version;
  }

  /** Returns `undefined` if removals since `version` may have been forgotten. */
  since(version: number): readonly Removal[] | undefined {
    if (version < this.#floorVersion) return undefined;
    return this.#removals.filter((removal) => removal.version > version);
  }
}
