import { guardItems } from '../core/guard-items.ts';
import { removeFormerEgress } from './egress-bridge.ts';
import type { HostState } from './host-state.ts';
import { removeFormerReplies } from './proxy-replies.ts';

/**
 * Takes back all that agents have put on the host: what is declared or recorded, and what earlier releases left without
 * a record.
 *
 * @param ingressLink The name of the host's link on the ingress network.
 */
export async function removeHostState(host: HostState, ingressLink: string): Promise<void> {
  await host.close(true);
  await removeFormerEgress(host);
  await removeFormerReplies(ingressLink);
  await host.discard([...guardItems(0, []), ...guardItems(0, [], ['iptables', 'ip6tables'])]);
}
