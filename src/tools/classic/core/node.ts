import { sumOf } from '../../../base/collections.js';
import type { Labels } from '../../../model/swarm-model.js';
import type { ContainerClaims } from '../wire/claims.js';
import type { ListOrigin } from '../wire/lists.js';

export interface ClassicContainer extends ContainerClaims {
  readonly id: string;
  /** Names have no leading slash. A link adds `other/alias`. */
  readonly names: readonly string[];
  readonly labels: Labels;
  /** `running`, `exited`, … */
  readonly state: string;
}

export interface ClassicImage {
  readonly id: string;
  /** `busybox:latest` */
  readonly tags: readonly string[];
}

/** An engine of the cluster, with its containers and images. */
export interface ClassicNode extends Omit<ListOrigin, 'ip'> {
  /** Why the node is unhealthy; absent if it is healthy. */
  readonly problem?: string;
  /** The node is neither drained nor paused. */
  readonly isActive: boolean;
  readonly hasEngine: boolean;
  /** The last known ones if the node is unreachable. */
  readonly containers: readonly ClassicContainer[];
  readonly images: readonly ClassicImage[];
}

/** CPUs and memory that the node's containers reserve. */
export const reservedOf = ({ containers }: Pick<ClassicNode, 'containers'>) => ({
  cpus: sumOf(containers, (one) => one.cpus),
  memoryBytes: sumOf(containers, (one) => one.memoryBytes),
});
