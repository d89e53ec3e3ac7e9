/** The record of which nodes have received each credential. It never has a credential's value. */

/** In the order of a report. */
export const EXPOSURE_KINDS = [
  'manager',
  'secret',
  'certificate',
  'custom_tls',
  'accounts',
  'registry',
  'storage',
  'repository',
  'settings',
  /** The nodes were members before the record began. */
  'unrecorded',
  /** These two keep the hostname of a removed node. After a `departure` it had left by itself, which does not prove that it erased its data. */
  'removal',
  'departure',
] as const;

export interface ExposedItem {
  readonly kind: (typeof EXPOSURE_KINDS)[number];
  /** Unique, and different once the credential is replaced. */
  readonly key: string;
  readonly name: string;
  /** The variable or config, among the `settings` of the service `name`. */
  readonly part?: string;
}

export interface Exposure extends ExposedItem {
  readonly nodes: readonly string[];
}

export interface ExposureRow extends Exposure {
  /** When the last of the nodes was added. */
  readonly atMs: number;
}

/**
 * The key of the `removal` of a node that a restore has dropped. Such a node has no `removed` row, because a later
 * snapshot may bring it back.
 */
export const toDroppedKey = (nodeId: string) => `dropped ${nodeId}`;
