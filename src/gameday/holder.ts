import { setTimeout as delay } from 'node:timers/promises';
import { canonicalAddress } from '../base/ip-address.ts';
import type { AgentClient } from '../cli/client/agent-client.ts';
import { SwarmApi } from '../cli/client/swarm-api.ts';
import { usage } from '../cli/error.ts';

const HOLDER_WAIT_MS = { poll: 250, max: 15_000 };

/** Waits for an election in progress. @returns The id of the node, or of the first one in routed mode. @throws CliError */
export async function findHolder(client: AgentClient, url: string): Promise<string> {
  const host = new URL(url).hostname.replace(/^\[|\]$/g, '');
  for (const endMs = performance.now() + HOLDER_WAIT_MS.max; ; await delay(HOLDER_WAIT_MS.poll)) {
    const { addresses = [], nodes } = await new SwarmApi(client).overview();
    const { holders } = addresses.find(({ address }) => address === canonicalAddress(host)) ?? {};
    const holder = nodes.find(({ name }) => holders?.includes(name));
    if (holder !== undefined) return holder.id;
    if (holders === undefined || performance.now() > endMs)
      throw usage(`no node holds ${host} as a floating address: see 'shoal address ls'`);
  }
}
