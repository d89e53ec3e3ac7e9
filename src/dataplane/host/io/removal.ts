import { guardItems } from '../core/guard-items.ts';
import { removeEgressBridge } from './egress-bridge.ts';
import type { HostState } from './host-state.ts';

/** Takes back all that agents have put on the host: what is declared or recorded, and what has a known name. */
export async function removeHostState(host: HostState): Promise<void> {
  await host.close(true);
  await removeEgressBridge(host);
  await host.discard(guardItems(0, []));
}
