import { type Duplex, duplexPair } from 'node:stream';
import { ForwardClient } from '../../../src/control/forward/io/client.ts';
import type { ForwardMethod, Propose } from '../../../src/control/forward/io/local-calls.ts';
import { ForwardServer } from '../../../src/control/forward/io/server.ts';
import type { Wait } from '../../support/until.ts';
import { nodeId, silent } from '../support.ts';

export const FORWARD_WAIT: Wait = { timeoutMs: 5_000, pollMs: 2 };

export const ME = nodeId('me');
export const OTHER = nodeId('other');

export const echo: Propose = async (dedupe) => ({ kind: 'done', id: dedupe, index: 7 });

/** A server and a client, connected by in-memory pipes. */
export class Pair {
  readonly server: ForwardServer;
  readonly client: ForwardClient;
  /** Both ends of each connection, the client's first. */
  readonly pipes: [Duplex, Duplex][] = [];
  /** Set to make connections fail. */
  dialError: Error | undefined;
  dials = 0;

  constructor(
    propose: Propose = echo,
    methods: Record<string, ForwardMethod> = {},
    idleMsMax = 3_000,
  ) {
    this.server = new ForwardServer({ log: silent, propose, methods });
    this.client = new ForwardClient({
      log: silent,
      idleMsMax,
      dial: async () => {
        this.dials++;
        if (this.dialError !== undefined) throw this.dialError;
        const [near, far] = duplexPair() as [Duplex, Duplex];
        // Unlike sockets, in-memory pipes do not close their other end.
        near.on('close', () => far.destroy());
        far.on('close', () => near.destroy());
        this.pipes.push([near, far]);
        this.server.accept(far, ME);
        return near;
      },
    });
  }

  cut(): void {
    for (const [near] of this.pipes.splice(0)) near.destroy();
  }

  close(): void {
    this.client.close();
    this.server.close();
  }
}
