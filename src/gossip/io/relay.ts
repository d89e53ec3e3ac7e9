import type { Duplex } from 'node:stream';
import { MEMBER_ID_BYTES_MAX } from '../wire/update.ts';
import type { Connections } from './connections.ts';
import { type TunnelKind, Tunnels } from './tunnel.ts';

const CIRCUITS_PER_MEMBER_MAX = 256;
/**
 * This hop leads from the dialing member to the relay. It carries the id of the target, padded with spaces to 64 bytes,
 * and then the circuit.
 */
const FIRST_HOP: TunnelKind = { protocol: '/shoal/relay/1', perMemberMax: CIRCUITS_PER_MEMBER_MAX };
/** This hop leads from the relay to the target. */
const LAST_HOP: TunnelKind = {
  protocol: '/shoal/circuit/1',
  perMemberMax: CIRCUITS_PER_MEMBER_MAX,
};
const HEADER_MS_MAX = 10_000;

/**
 * Makes circuits, which are byte streams between two members through a third. Both hops use existing direct
 * connections, so a relay serves only members, and circuits cannot loop. The ends authenticate each other and encrypt.
 */
export class Relay {
  readonly counters = { circuits_relayed: 0, circuits_refused: 0 };
  readonly #firstHops: Tunnels;
  readonly #lastHops: Tunnels;
  readonly #closing: AbortSignal;

  /** @param accept Called with each circuit that ends at this member. */
  constructor(
    connections: Connections,
    closing: AbortSignal,
    accept: (circuit: Duplex) => Promise<void>,
  ) {
    const hops = {
      connect: (member: string) => connections.direct(member),
      pin: (member: string) => connections.pin(member),
    };
    this.#closing = closing;
    this.#firstHops = new Tunnels(FIRST_HOP, hops);
    this.#lastHops = new Tunnels(LAST_HOP, hops);
    this.#firstHops.onTunnel((tunnel) => this.#readHeader(tunnel));
    this.#lastHops.onTunnel((circuit) => void accept(circuit).catch(() => this.#refuse(circuit)));
  }

  get tunnels(): readonly Tunnels[] {
    return [this.#firstHops, this.#lastHops];
  }

  /** The circuit closes if the relay is not connected to the target. */
  async open(relay: string, target: string, signal: AbortSignal): Promise<Duplex> {
    const circuit = await this.#firstHops.open(relay, signal);
    circuit.write(target.padEnd(MEMBER_ID_BYTES_MAX), 'latin1');
    return circuit;
  }

  #readHeader(first: Duplex): void {
    const timer = setTimeout(() => this.#refuse(first), HEADER_MS_MAX).unref();
    const read = () => {
      const header: Buffer | null = first.read(MEMBER_ID_BYTES_MAX);
      if (header === null) return;
      clearTimeout(timer);
      first.off('readable', read);
      this.#lastHops.open(header.toString('latin1').trimEnd(), this.#closing).then(
        (last) => this.#splice(first, last),
        () => this.#refuse(first),
      );
    };
    first.on('readable', read);
  }

  #splice(first: Duplex, last: Duplex): void {
    this.counters.circuits_relayed += 1;
    first.once('close', () => last.destroy()).pipe(last);
    last.once('close', () => first.destroy()).pipe(first);
    if (first.destroyed) last.destroy();
    if (last.destroyed) first.destroy();
  }

  #refuse(tunnel: Duplex): void {
    this.counters.circuits_refused += 1;
    tunnel.destroy();
  }
}
