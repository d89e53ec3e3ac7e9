import type { NamespaceFaults } from '../dataplane/names/index.ts';
import type { DnsFault, SubscribedFault } from '../model/fault-subscription.ts';

export interface FaultyResolvers {
  /** Replaces the faults of all namespaces. The key is a namespace's identity. */
  setFaults(byNamespace: ReadonlyMap<string, NamespaceFaults>): void;
}

/** Passes the injector's active DNS faults to the resolvers, and collects the queries that they affect. */
export class DnsFaults {
  readonly #resolvers: FaultyResolvers;
  readonly #onFirstQuery: () => void;
  /** The affected queries since the last `takeCounts`, by fault id. */
  #counts = new Map<string, number>();
  /** The active faults that have affected a query. */
  #felt = new Set<string>();
  /** The faults that the resolvers have, as JSON. */
  #applied = '[]';

  /** @param onFirstQuery Lets the caller report early, so that a fault that was felt is never listed as idle. */
  constructor(resolvers: FaultyResolvers, onFirstQuery: () => void) {
    this.#resolvers = resolvers;
    this.#onFirstQuery = onFirstQuery;
  }

  /** @returns Whether anything has changed. */
  set(faults: readonly SubscribedFault[]): boolean {
    const active = faults.flatMap(({ id, isActive, dns }) =>
      isActive && dns ? { id, ...dns } : [],
    );
    const json = JSON.stringify(active);
    if (json === this.#applied) return false;
    this.#applied = json;
    this.#felt = new Set(active.map(({ id }) => id).filter((id) => this.#felt.has(id)));
    const count = (id: string) => this.#count(id);
    const byNamespace = new Map<string, NamespaceFaults & { faults: DnsFault[] }>();
    for (const { namespaces, ...fault } of active)
      for (const id of namespaces)
        byNamespace
          .getOrInsertComputed(id, () => ({ faults: [] as DnsFault[], count }))
          .faults.push(fault);
    this.#resolvers.setFaults(byNamespace);
    return true;
  }

  takeCounts(): [id: string, count: number][] {
    const counts = [...this.#counts];
    this.#counts = new Map();
    return counts;
  }

  #count(id: string): void {
    this.#counts.set(id, (this.#counts.get(id) ?? 0) + 1);
    if (this.#felt.has(id)) return;
    this.#felt.add(id);
    this.#onFirstQuery();
  }
}
