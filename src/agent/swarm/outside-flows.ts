import { networkInterfaces } from 'node:os';
import { listUnlistedFlows } from '../../dataplane/host/index.js';
import { type Edge, formatIdentity, OUTSIDE } from '../../policy/index.js';
import type { DataClient } from '../data-process/client.js';

/** Returns the destinations outside that this node's tasks have used within `withinMs` without a rule of `shoal.reach`. */
export function listOutsideEdges({ rows }: Pick<DataClient, 'rows'>, withinMs: number): Edge[] {
  const modes = new Map(
    Array.from(rows.of('reach').values(), ({ service, mode }) => [service, mode]),
  );
  const flows = [...modes].flatMap(([service, mode]) =>
    listUnlistedFlows(service).flatMap((flow) =>
      flow.ageMs <= withinMs ? { ...flow, service, mode } : [],
    ),
  );
  if (flows.length === 0) return [];
  const own = new Set(
    Object.values(networkInterfaces()).flatMap((all = []) => all.map(({ address }) => address)),
  );
  return flows.map(({ service, mode, address, protocol, port }) => ({
    network: '',
    source: formatIdentity({ kind: 'service', name: service }),
    destination: OUTSIDE + (own.has(address) ? 'host' : address),
    protocol,
    port,
    verdict: mode === 'audit' ? 'audited' : 'denied',
  }));
}
