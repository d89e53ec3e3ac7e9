import type { SwarmNodes } from '../../api/index.js';
import { type OwnNode, requireSwarm } from '../swarm/swarm-view.js';
import { nodeUpstream } from './containers.js';

/** The nodes of the swarm and their Shoal routes. */
export function swarmNodes(node: OwnNode): SwarmNodes {
  return {
    list() {
      const active = requireSwarm(node);
      const self = active.identity.nodeId;
      return active.assignments.nodes.map((entry) => ({ ...entry, isSelf: entry.id === self }));
    },
    upstream: (nodeId) => nodeUpstream(node, nodeId, ''),
  };
}
