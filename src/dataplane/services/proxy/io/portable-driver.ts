import type { OpenFlow, PortProtocol } from '../../model.ts';
import type { ProxyDriver, ProxyPolicy } from '../core/proxy-driver.ts';
import type { PortableOptions } from './listen-sockets.ts';
import { TcpProxy } from './tcp-proxy.ts';
import { UdpProxy } from './udp-proxy.ts';

/** Proxies published ports with `node:net` and `node:dgram`, as the fallback for the native driver. */
export class PortableProxyDriver implements ProxyDriver {
  readonly kind = 'portable';
  readonly #tcp: TcpProxy;
  readonly #udp: UdpProxy;

  constructor(policy: ProxyPolicy, options: Omit<PortableOptions, 'policy'>) {
    this.#tcp = new TcpProxy({ ...options, policy });
    this.#udp = new UdpProxy({ ...options, policy });
  }

  get flowCount(): number {
    return this.#tcp.flows.size + this.#udp.flows.size;
  }

  open(listener: number, protocol: PortProtocol, port: number, places: readonly string[]) {
    const proxy = protocol === 'tcp' ? this.#tcp : this.#udp;
    return proxy.open(listener, port, places);
  }

  close(listener: number): void {
    this.#tcp.sockets.close(listener);
    this.#udp.sockets.close(listener);
  }

  flows(listeners: ReadonlySet<number>, most: number): readonly OpenFlow[] {
    return [...this.#tcp.flows, ...this.#udp.flows.values()]
      .filter(({ listener }) => listeners.has(listener))
      .slice(0, most)
      .map((flow) => flow.view());
  }

  resetGone(): void {
    this.#tcp.resetGone();
    this.#udp.resetGone();
  }

  /** Events are delivered as they happen. */
  deliverEvents(): void {}

  returnPreselected(): void {}

  async stop(): Promise<void> {
    this.#tcp.stop();
    this.#udp.stop();
  }
}
