import { dropOldest } from '../../../base/collections.ts';
import type { Prng } from '../../../base/prng.ts';
import type { ControlAddress } from '../../wire/model.ts';

/** Remembered addresses of former managers. */
const FORMER_MAX = 32;

export interface KnownManagers {
  readonly local: ControlAddress | undefined;
  readonly listed: readonly ControlAddress[];
  /** The leader is one of `listed`. It is avoided because it has the most load. */
  readonly leader: ControlAddress | undefined;
  /** Addresses from the join, from gossip and of the last session. */
  readonly others: readonly ControlAddress[];
}

/**
 * Selects the next manager to connect to. Each round tries each address once: the manager on this node,
 * the listed ones in random order to spread the agents, the leader, then all other known addresses.
 */
export class ManagerChoice {
  readonly #prng: Prng;
  readonly #tried = new Set<string>();
  readonly #former = new Map<string, ControlAddress>();
  #avoided: string | undefined;

  constructor(prng: Prng) {
    this.#prng = prng;
  }

  /** All known addresses without duplicates, former managers last. */
  all(known: KnownManagers): readonly ControlAddress[] {
    const { local, listed, others } = known;
    for (const remote of listed) this.#remember(remote);
    const all = new Map<string, ControlAddress>();
    for (const remote of [local ?? [], listed, others, [...this.#former.values()]].flat())
      if (!all.has(keyOf(remote))) all.set(keyOf(remote), remote);
    return [...all.values()];
  }

  /** Returns `undefined` if all addresses were tried in this round. */
  next(known: KnownManagers): ControlAddress | undefined {
    const isListed = new Set(known.listed.map(keyOf));
    const rankOf = (key: string) => {
      if (key === this.#avoided) return 4;
      if (known.local && key === keyOf(known.local)) return 0;
      if (known.leader && key === keyOf(known.leader)) return 2;
      return isListed.has(key) ? 1 : 3;
    };
    const left = this.all(known).filter((remote) => !this.#tried.has(keyOf(remote)));
    const best = Math.min(...left.map((remote) => rankOf(keyOf(remote))));
    const equals = left.filter((remote) => rankOf(keyOf(remote)) === best);
    if (equals.length === 0) return undefined;
    const chosen = equals[this.#prng.nextBelow(equals.length)];
    if (chosen !== undefined) this.#tried.add(keyOf(chosen));
    return chosen;
  }

  /** @param avoided Manager of the session that was just lost; tried last. */
  startRound(avoided?: ControlAddress): void {
    this.#tried.clear();
    this.#avoided = avoided && keyOf(avoided);
  }

  /** Marks an address as tried in this round. */
  skip(remote: ControlAddress): void {
    this.#tried.add(keyOf(remote));
  }

  /** Takes back an attempt that did not fail. */
  repeat(remote: ControlAddress): void {
    this.#tried.delete(keyOf(remote));
  }

  #remember(remote: ControlAddress): void {
    const key = keyOf(remote);
    this.#former.delete(key);
    this.#former.set(key, remote);
    dropOldest(this.#former, FORMER_MAX);
  }
}

function keyOf({ address, port }: ControlAddress): string {
  return `${address} ${port}`;
}
