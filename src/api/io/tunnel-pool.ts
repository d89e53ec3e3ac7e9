import { Agent, type ClientRequest, type ClientRequestArgs } from 'node:http';
import type { Duplex } from 'node:stream';

/** An open tunnel keeps its connection open, of which a node has a limited number. */
const IDLE_MS_MAX = 2000;

/** Reuses tunnels for HTTP requests whose host is a node id: opening one costs several times as much as a request. */
export class TunnelPool extends Agent {
  readonly #open: (nodeId: string) => Promise<Duplex>;
  readonly #idleTimers = new WeakMap<Duplex, NodeJS.Timeout>();

  constructor(open: (nodeId: string) => Promise<Duplex>) {
    super({ keepAlive: true });
    this.#open = open;
  }

  override createConnection(
    { host }: ClientRequestArgs,
    done: (error: Error | null, tunnel: Duplex) => void,
  ): undefined {
    this.#open(host ?? '').then((tunnel) => done(null, tunnel), done as (error: Error) => void);
  }

  override keepSocketAlive(tunnel: Duplex): boolean {
    this.#idleTimers.set(tunnel, setTimeout(() => tunnel.destroy(), IDLE_MS_MAX).unref());
    return true;
  }

  override reuseSocket(tunnel: Duplex, request: ClientRequest): void {
    clearTimeout(this.#idleTimers.get(tunnel));
    // The base class removes its error listener, and calls `ref` as on a socket.
    super.reuseSocket(Object.assign(tunnel, { ref() {} }), request);
  }
}
