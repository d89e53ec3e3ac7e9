import { networkInterfaces } from 'node:os';
import { attempt } from '../../../base/attempt.ts';
import type { DataClient } from '../../../data-process/client.ts';
import { listUnlistedFlows } from '../../../dataplane/host/index.ts';
import { inNetns } from '../../../dataplane/io/index.ts';
import { type Edge, formatIdentity, OUTSIDE, type PolicyMode } from '../index.ts';

/** The kernel keeps the ages in ticks of up to 10 ms. */
const SLACK_MS = 20;

/** Reads the destinations outside that this node's tasks, or the clients of its gateways, have used without a rule of `shoal.reach`. */
export class OutsideFlows {
  readonly #data: Pick<DataClient, 'rows'>;
  /** The services had these modes at the last take, and the firewall has noted their flows since. */
  #modes = new Map<string, PolicyMode>();
  #takenMs = Number.NEGATIVE_INFINITY;

  constructor(data: Pick<DataClient, 'rows'>) {
    this.#data = data;
  }

  /** Returns the edges that were used since the last call. Call it also before changed rows are sent, which empty the notes. */
  take(): Edge[] {
    const before = this.#modes;
    const withinMs = performance.now() - this.#takenMs + SLACK_MS;
    this.#takenMs = performance.now();
    this.#modes = new Map(
      Array.from(this.#data.rows.of('reach').values(), ({ service, mode }) => [service, mode]),
    );
    const read = (service: string, mode: PolicyMode, isRouted: boolean) =>
      listUnlistedFlows(service).flatMap((flow) =>
        flow.ageMs <= withinMs ? { ...flow, service, mode, isRouted } : [],
      );
    const flows = [...new Map([...this.#modes, ...before])].flatMap(([service, mode]) =>
      read(service, mode, false),
    );
    // The namespace may have just been removed.
    for (const { netns, reach } of this.#data.rows.of('gateways').values())
      for (const { service, mode } of reach?.policies ?? [])
        flows.push(...(attempt(() => inNetns(netns, () => read(service, mode, true))) ?? []));
    if (flows.length === 0) return [];
    const own = new Set(
      Object.values(networkInterfaces()).flatMap((all = []) => all.map(({ address }) => address)),
    );
    return flows.map(({ service, mode, address, protocol, port, isRouted }) => ({
      network: '',
      source: formatIdentity({ kind: 'service', name: service }),
      destination: OUTSIDE + (own.has(address) && !isRouted ? 'host' : address),
      protocol,
      port,
      verdict: mode === 'audit' ? 'audited' : 'denied',
    }));
  }
}
