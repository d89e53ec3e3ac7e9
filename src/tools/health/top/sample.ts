import type { AgentClient } from '../../../cli/client/agent-client.js';
import { CliError } from '../../../cli/error.js';
import { askNodes } from '../../../model/io/ask-nodes.js';
import { type NodeUsage, nodeUsage } from '../../../model/usage.js';
import type { Overview } from '../problems/index.js';
import { readOverview } from '../status/read-overview.js';

export interface TopSample {
  readonly overview: Overview;
  /** The keys are the ids of the nodes that gave their figures. */
  readonly usages: ReadonlyMap<string, NodeUsage>;
}

/** Asks for the overview, and then asks each node that has answered for it what it uses. */
export async function takeSample(client: AgentClient, nodeClient: AgentClient): Promise<TopSample> {
  const overview = await readOverview(client);
  const asked = overview.nodes.filter(({ answer }) => answer === 'full');
  const usages = new Map<string, NodeUsage>();
  await askNodes(asked, async ({ id }) => {
    try {
      const answer = await nodeClient.call('GET', `/shoal/v1/nodes/${id}/usage`);
      const usage = nodeUsage.safeParse(answer).data;
      if (usage !== undefined) usages.set(id, usage);
    } catch (error) {
      if (!(error instanceof CliError)) throw error;
    }
  });
  return { overview, usages };
}
