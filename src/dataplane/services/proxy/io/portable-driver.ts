import type { OpenFlow, PortProtocol } from '../../model.js';
import type { ProxyDriver, ProxyPolicy } from '../core/proxy-driver.js';
import type { PortableOptions } from './listen-sockets.js';
import { TcpProxy } from './tcp-proxy.js';
import { UdpProxy } from './udp-proxy.js';

/** Relays flows on `node:net` and `node:dgram`. */
export class PortableProxyDriver implements ProxyDriver {
  readonly kind = 'portable';
  readonly #tcp: TcpProxy;
  readonly #udp: UdpProxy;

  constructor(policy: ProxyPolicy, options: Omit<PortableOptions, 'policy'>) {
    this.#tcp = new TcpProxy({ ...options, policy });
    this.#udp = new UdpProxy({ ...options, policy });
  }

  get flowCount(): number {
    return this.#tcp.flowCount + this.#udp.flowCount;
  }

  open(listener: number, protocol: PortProtocol, port: number, places: readonly string[]) {
    const proxy = protocol === 'tcp' ? this.#tcp : this.#udp;
    return proxy.open(listener, port, places);
  }

  close(listener: number): void {
    this.#tcp.close(listener);
    this.#udp.close(listener);
  }

  flows(listeners: ReadonlySet<number>, most: number): readonly OpenFlow[] {
    const tcp = this.#tcp.flows(listeners, most);
    return [...tcp, ...this.#udp.flows(listeners, most - tcp.length)];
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
