import { setOrDelete } from '../../../../base/collections.js';
import { PROTOCOL_TCP, PROTOCOL_UDP } from '../../../wire/ipv4.js';
import {
  type FlowBackend,
  type FlowOffload,
  type FlowService,
  numberOfAddress,
} from '../../model.js';
import { addressWords } from './client-address.js';
import type { IngressCore } from './ingress-core.js';
import type { OpenFlow } from './proxy-driver.js';
import type { PortBackend } from './published-ports.js';

const wordsOf = (address: string) => [...addressWords(address)];

/**
 * Gives published ports to the kernel path. The proxy keeps listening, for the clients that the programs leave to it.
 */
export class OffloadedPorts {
  readonly #core: IngressCore;
  readonly #offload: FlowOffload;
  /** By listener. */
  readonly #services = new Map<number, FlowService & { backends: Map<string, FlowBackend> }>();
  readonly #listeners = new WeakMap<FlowService['balancer'], number>();
  /** By protocol. */
  readonly #backends = {
    tcp: new WeakMap<PortBackend, FlowBackend>(),
    udp: new WeakMap<PortBackend, FlowBackend>(),
  };

  constructor(core: IngressCore, offload: FlowOffload) {
    this.#core = core;
    this.#offload = offload;
  }

  /** @param openAt Where the proxy listens: elsewhere the port may be another program's. */
  set(listener: number, openAt: readonly string[]): void {
    const view = this.#core.offloadView(listener);
    if (view === undefined) return;
    const { port, balancer, counters } = view;
    const cache = this.#backends[port.protocol];
    const backends = new Map<string, FlowBackend>();
    for (const [key, backend] of view.backends) {
      const known = cache.get(backend) ?? flowBackendOf(backend, view.targetsOf(backend));
      cache.set(backend, known);
      backends.set(key, known);
    }
    const protocol = port.protocol === 'tcp' ? PROTOCOL_TCP : PROTOCOL_UDP;
    const service = {
      vni: 0,
      number: (protocol << 16) | port.port,
      addresses: view.needsProxy ? [] : openAt.map(wordsOf),
      published: { protocol, port: port.port, targetPort: port.targetPort },
      balancer,
      backends,
      counters,
    };
    this.#services.set(listener, service);
    this.#listeners.set(balancer, listener);
    this.#offload.set(service);
  }

  /** After the core has changed these backends of a port that is already set. */
  change(listener: number, keys: readonly string[]): void {
    const [view, service] = [this.#core.offloadView(listener), this.#services.get(listener)];
    if (view === undefined || service === undefined) return;
    for (const key of keys) {
      const backend = view.backends.get(key);
      setOrDelete(
        service.backends,
        key,
        backend && flowBackendOf(backend, view.targetsOf(backend)),
      );
    }
    this.#offload.set(service, keys);
  }

  remove(listener: number): void {
    const service = this.#services.get(listener);
    this.#services.delete(listener);
    if (service !== undefined) this.#offload.remove(service);
  }

  flows(listeners: ReadonlySet<number>, countMax: number): OpenFlow[] {
    const listenerOf = ({ balancer }: FlowService) => this.#listeners.get(balancer) ?? 0;
    return this.#offload
      .flows((service) => listeners.has(listenerOf(service)), countMax)
      .map(({ service, ...flow }) => ({ ...flow, listener: listenerOf(service) }));
  }
}

function flowBackendOf(
  { address }: PortBackend,
  { asClient, address6 }: { asClient?: boolean; address6?: string },
): FlowBackend {
  const words = wordsOf(address);
  const is6 = address.includes(':');
  const target6 = is6 ? address : address6;
  return {
    number: numberOfAddress(words),
    words4: asClient && !is6 ? words : undefined,
    words6: asClient && target6 !== undefined ? wordsOf(target6) : undefined,
  };
}
