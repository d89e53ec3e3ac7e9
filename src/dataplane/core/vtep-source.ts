import type { PacketIo } from './packet-io.ts';

/** Other nodes accept VXLAN only from this node's advertised address, which need not be the source of the route. */
export interface VtepSource {
  /** The advertised address; `undefined` if the host does not have it, as behind NAT. */
  readonly address: string | undefined;
  /** Static VTEPs do not know the advertised address, and may have no route to it. */
  readonly staticVteps: readonly string[];
}

export const NO_SOURCE: VtepSource = { address: undefined, staticVteps: [] };

/** The source address of VXLAN datagrams to a VTEP. `undefined`: the route chooses it. */
export function chooseSource(
  { address, staticVteps }: VtepSource,
  vtep: string,
): string | undefined {
  const isSameFamily = address?.includes(':') === vtep.includes(':');
  return isSameFamily && !staticVteps.includes(vtep) ? address : undefined;
}

type Driver = Pick<PacketIo, 'setVtep' | 'removeVtep'>;

/** Passes VTEPs to a driver together with their source addresses. */
export class DriverVteps {
  readonly #io: Driver;
  readonly #vteps = new Map<number, readonly [address: string, udpPort: number]>();
  #source = NO_SOURCE;

  constructor(io: Driver) {
    this.#io = io;
  }

  setSource(source: VtepSource): void {
    this.#source = source;
    this.setAll();
  }

  /** Passes all VTEPs again. */
  setAll(): void {
    for (const [index, vtep] of this.#vteps) this.setVtep(index, ...vtep);
  }

  setVtep(index: number, address: string, udpPort: number): void {
    this.#vteps.set(index, [address, udpPort]);
    this.#io.setVtep(index, address, udpPort, chooseSource(this.#source, address));
  }

  removeVtep(index: number): void {
    this.#vteps.delete(index);
    this.#io.removeVtep(index);
  }
}
