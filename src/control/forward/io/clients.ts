import type { Duplex } from 'node:stream';
import type { Logger } from '../../../base/logger.ts';
import type { NodeId } from '../../../model/swarm-model.ts';
import type { ControlAddress } from '../../wire/model.ts';
import type { LeaderHint } from '../wire/messages.ts';
import { ForwardClient } from './client.ts';

export interface ForwardClientsConfig {
  readonly log: Logger;
  /** An authenticated connection to this manager. Rejects with the cause. */
  readonly dial: (nodeId: NodeId, address: ControlAddress, signal: AbortSignal) => Promise<Duplex>;
}

interface Entry {
  readonly client: ForwardClient;
  address: ControlAddress;
}

/** One `ForwardClient` per manager, created on first use. */
export class ForwardClients {
  readonly #config: ForwardClientsConfig;
  readonly #clients = new Map<NodeId, Entry>();

  constructor(config: ForwardClientsConfig) {
    this.#config = config;
  }

  of({ nodeId, address }: LeaderHint): ForwardClient {
    const known = this.#clients.get(nodeId);
    if (known !== undefined) {
      const moved =
        known.address.address !== address.address || known.address.port !== address.port;
      known.address = address;
      if (moved) known.client.redial();
      return known.client;
    }
    const { log, dial } = this.#config;
    const entry: Entry = {
      address,
      client: new ForwardClient({ log, dial: (signal) => dial(nodeId, entry.address, signal) }),
    };
    this.#clients.set(nodeId, entry);
    return entry.client;
  }

  close(): void {
    for (const { client } of this.#clients.values()) client.close();
    this.#clients.clear();
  }
}
