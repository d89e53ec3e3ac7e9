import type { SwarmNodes } from '../../api/index.js';
import type { AgentConfig } from '../host/config.js';
import type { SwarmNode } from '../swarm/swarm-node.js';

/** A node's report and the swarm's facts are read from these parts of the agent. */
export interface ReportSources {
  readonly config: AgentConfig;
  readonly node: SwarmNode;
  readonly nodes: SwarmNodes;
}
