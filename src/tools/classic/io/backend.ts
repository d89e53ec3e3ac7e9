import type { Upstream } from '../../../api/io/upstream.js';
import type { ClassicClusterFacts } from '../core/info.js';
import type { ListOrigin } from '../wire/lists.js';

/** A node of the swarm, as its managers see it. */
export interface ClassicMember extends ListOrigin {
  /** Why the node cannot be reached; absent if it can. */
  readonly problem?: string;
  /** The node is neither drained nor paused. */
  readonly isActive: boolean;
  /** Only the node's agent is away: its containers still run. */
  readonly isRestarting?: boolean;
}

/** The agent, as the classic endpoint needs it. */
export interface ClassicBackend {
  /** Id of this node. */
  readonly self: string;
  /** All nodes. @throws SwarmError SWARM_INACTIVE, SWARM_NOT_MANAGER */
  members(): readonly ClassicMember[];
  /** Docker's API of one node, which may be this one. */
  upstream(id: string): Upstream;
  /** Returns true on one endpoint of the swarm, which reschedules containers before the others do. */
  isFirst(): boolean;
  facts(): Omit<ClassicClusterFacts, 'time'>;
}
