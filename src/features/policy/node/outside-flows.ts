import { networkInterfaces } from 'node:os';
import type { DataClient } from '../../../data-process/client.js';
import { listUnlistedFlows } from '../../../dataplane/host/index.js';
import { type Edge, formatIdentity, OUTSIDE, type PolicyMode } from '../index.js';

/** The kernel keeps the ages in ticks of up to 10 ms. */
const SLACK_MS = 20;

/** Reads the destinations outside that this node's tasks have used without a rule of `shoal.reach`. */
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
    const flows = [...new Map([...this.#modes, ...before])].flatMap(([service, mode]) =>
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
}
