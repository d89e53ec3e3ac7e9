import { canonicalAddress } from '../../../base/ip-address.js';
import type { AgentClient } from '../../../cli/client/agent-client.js';
import { SwarmApi } from '../../../cli/client/swarm-api.js';
import { usage } from '../../../cli/error.js';

/** In a step this variable stands for the node that holds the floating address in the load's URL. */
export const HOLDER_VARIABLE = '{holder}';

/** @returns The id of the node, or of the first one in routed mode. @throws CliError */
export async function findHolder(client: AgentClient, url: string): Promise<string> {
  const host = new URL(url).hostname.replace(/^\[|\]$/g, '');
  const { addresses = [], nodes } = await new SwarmApi(client).overview();
  const { holders } = addresses.find(({ address }) => address === canonicalAddress(host)) ?? {};
  const holder = nodes.find(({ name }) => holders?.includes(name));
  if (holder !== undefined) return holder.id;
  throw usage(`no node holds ${host} as a floating address: see 'shoal address ls'`);
}
