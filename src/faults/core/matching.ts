/** Decides which packets between two endpoints a fault affects. The manager's plan and the nodes' targets share it. */
import type { Between } from '../wire/messages.ts';
import { nameOf, readTerms, type Term } from '../wire/sides.ts';

/** A side selects an endpoint by any of these names. The first is its own, such as `service:web`. */
export type Names = readonly string[];

/** One end of the affected packets. */
export interface End {
  /** 0 for all packets. */
  readonly port: number;
  /** The endpoint was selected as a single replica, so its service's VIP does not identify it. */
  readonly isReplica: boolean;
}

export interface Match {
  readonly from: End;
  readonly to: End;
}

const EVERYWHERE = ['0.0.0.0/0', '::/0'];

export class Matcher {
  readonly terms: readonly Term[];
  readonly #sides: readonly (readonly Term[])[];
  readonly #isOneWay: boolean;

  constructor({ sides, isOneWay }: Between) {
    // A side without a readable term must not turn into "all others".
    this.#sides = sides.map(readTerms).filter((side, i) => side.length === sides[i]?.length);
    this.terms = this.#sides.flat();
    this.#isOneWay = isOneWay;
  }

  isNamed(name: string): boolean {
    return this.terms.some((term) => nameOf(term) === name);
  }

  /** The external addresses and subnets that the fault concerns, as endpoints. */
  listExternal(): { names: Names; addresses: readonly string[] }[] {
    return this.terms.flatMap((term) => {
      if (term.kind === 'port') return { names: ['address:*'], addresses: EVERYWHERE };
      return term.kind === 'address' ? { names: [nameOf(term)], addresses: [term.value] } : [];
    });
  }

  match(sender: Names, receiver: Names): Match[] {
    return (this.#isOneWay ? this.#sides.slice(0, 1) : this.#sides).flatMap((side, i) =>
      this.#endsOn(side, sender).flatMap((from) =>
        this.#sides
          .flatMap((other, j) => (j === i ? [] : this.#endsOn(other, receiver)))
          .map((to) => ({ from, to })),
      ),
    );
  }

  #endsOn(side: readonly Term[], names: Names): End[] {
    const selects = (term: Term) => term.kind === 'port' || names.includes(nameOf(term));
    if (side.length > 0)
      return side.filter(selects).map(({ port, kind }) => ({ port, isReplica: kind === 'task' }));
    // "All others" is the rest of the overlay. A service that is named with a port is also a client of that port.
    const isOther =
      !names[0]?.startsWith('address:') && !this.terms.some((term) => !term.port && selects(term));
    return isOther ? [{ port: 0, isReplica: false }] : [];
  }
}
