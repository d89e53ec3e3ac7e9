import type { Overview } from '../../problems/index.js';
import type { AgentClient } from '../client/agent-client.js';
import { SwarmApi } from '../client/swarm-api.js';

export async function readOverview(client: AgentClient): Promise<Overview> {
  return new SwarmApi(client).overview();
}
