import type { AgentClient } from '../../../cli/client/agent-client.js';
import { ignoreCliError } from '../../../cli/error.js';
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
    const path = `/shoal/v1/nodes/${id}/usage` as const;
    const { data } = nodeUsage.safeParse(await nodeClient.call('GET', path).catch(ignoreCliError));
    if (data !== undefined) usages.set(id, data);
  });
  return { overview, usages };
}
