import { NameDirectory, NameView } from '../dataplane/names/index.ts';
import type { NameServers } from './name-servers.ts';
import type { AppliedChange, Rows, RowTypes } from './rows.ts';

/** Turns row changes into the DNS names that each network namespace can resolve. */
export class NameRows {
  readonly #servers: Pick<NameServers, 'set'>;
  readonly #orderSeed: number;
  readonly #directories = new Map<string, NameDirectory>();

  constructor(servers: Pick<NameServers, 'set'>, orderSeed: number) {
    this.#servers = servers;
    this.#orderSeed = orderSeed;
  }

  apply({ table, key, row, before }: AppliedChange): void {
    if (table === 'services') {
      const known = row ?? before;
      if (known) this.#directory(known.network).setService(known.service.id, row?.service);
    } else if (table === 'endpoints') {
      const known = row ?? before;
      if (known) this.#directory(known.network).setEndpoint(key, row?.endpoint);
    } else if (table === 'resolvers') {
      this.#servers.set(key, row && { ...row, names: this.#view(row) });
    }
  }

  /** Forgets the networks that no row refers to. */
  prune(rows: Rows): void {
    const used = new Set([...rows.of('resolvers').values()].flatMap(({ networks }) => networks));
    for (const [network, { size }] of this.#directories)
      if (size === 0 && !used.has(network)) this.#directories.delete(network);
  }

  #view({ networks, serviceId }: RowTypes['resolvers']): NameView {
    return new NameView(
      networks.map((network) => this.#directory(network)),
      serviceId,
    );
  }

  #directory(network: string): NameDirectory {
    const name = network.slice(network.indexOf(' ') + 1);
    return this.#directories.getOrInsertComputed(
      network,
      () => new NameDirectory(name, this.#orderSeed),
    );
  }
}
