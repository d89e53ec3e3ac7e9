import type { Socket } from 'node:net';
import { addCount, dropOldest } from '../collections.ts';
import { plainAddress, subnetOfCidr, withoutZone } from '../ip-address.ts';

/** A client normally authenticates within this time. It may take longer while the port has room. */
const GRACE_MS = 3_000;
const TRUSTED_ADDRESSES_MAX = 8_192;

export interface AcceptLimits {
  readonly total: number;
  readonly perAddress?: number;
}

interface Pending {
  readonly socket: Socket;
  readonly address: string;
  /** The IPv4 address or the IPv6 /64, all of which one host may own. */
  readonly network: string;
  readonly acceptedMs: number;
  readonly evict: () => void;
}

/**
 * Bounds a port's unauthenticated connections without letting them lock anyone out.
 *
 * Refusing the newest connection would let idle ones hold the port. Always evicting the oldest would let no handshake
 * finish when many members reconnect together. So the guard evicts the least promising one, which may be the newest.
 */
export class AcceptGuard {
  readonly #limits: AcceptLimits;
  /** Oldest first. */
  readonly #pending = new Map<Socket, Pending>();
  readonly #perAddress = new Map<string, number>();
  readonly #perNetwork = new Map<string, number>();
  readonly #trusted = new Map<string, true>();
  #evictions = 0;

  constructor(limits: AcceptLimits) {
    this.#limits = limits;
  }

  get size(): number {
    return this.#pending.size;
  }

  get evictions(): number {
    return this.#evictions;
  }

  /** Counts a connection until it closes or is released. @param evict Closes it; may be called immediately. */
  admit(socket: Socket, evict: () => void = () => socket.destroy()): void {
    const address = plainAddress(socket.remoteAddress);
    // Only a connection that was already reset has no address.
    if (socket.destroyed || address === '') return void socket.destroy();
    const network = address.includes(':') ? subnetOfCidr(`${withoutZone(address)}/64`) : address;
    this.#pending.set(socket, { socket, address, network, acceptedMs: performance.now(), evict });
    socket.once('close', () => this.#remove(socket));
    addCount(this.#perNetwork, network);
    const { total, perAddress = total } = this.#limits;
    if (addCount(this.#perAddress, address) > perAddress)
      this.#evictOne(
        this.#pending
          .values()
          .filter((one) => one.address === address)
          .toArray(),
      );
    else if (this.size > total) this.#evictOne([...this.#pending.values()]);
  }

  /** Stops counting a connection. `socket` may be the TLS socket on top of the admitted one. */
  release({ remoteAddress, remotePort, localAddress }: Socket): void {
    for (const one of this.#pending.keys())
      if (
        one.remotePort === remotePort &&
        one.remoteAddress === remoteAddress &&
        one.localAddress === localAddress
      )
        this.#remove(one);
  }

  /** The socket's client has authenticated, so connections from its address now take precedence. */
  trust(socket: Socket): void {
    const address = plainAddress(socket.remoteAddress);
    this.#trusted.delete(address);
    this.#trusted.set(address, true);
    dropOldest(this.#trusted, TRUSTED_ADDRESSES_MAX);
  }

  /** Closes all counted connections, which would otherwise delay the server's `close`. */
  close(): void {
    for (const socket of this.#pending.keys()) socket.destroy();
  }

  #remove(socket: Socket): void {
    const pending = this.#pending.get(socket);
    if (pending === undefined) return;
    this.#pending.delete(socket);
    addCount(this.#perAddress, pending.address, -1);
    addCount(this.#perNetwork, pending.network, -1);
  }

  #evictOne(candidates: readonly Pending[]): void {
    const nowMs = performance.now();
    const { pending } = candidates
      .map((one) => ({ pending: one, rank: this.#rank(one, nowMs) }))
      .reduce((worst, next) => (exceeds(next.rank, worst.rank) ? next : worst));
    this.#remove(pending.socket);
    this.#evictions++;
    pending.evict();
  }

  /** Returns the reasons to evict a connection, strongest first. Among equals, the oldest is evicted. */
  #rank({ socket, address, network, acceptedMs }: Pending, nowMs: number): number[] {
    const isOverdue = nowMs - acceptedMs > GRACE_MS;
    const isSilent = socket.bytesRead === 0;
    const isStranger = !this.#trusted.has(address);
    const share = this.#perNetwork.get(network);
    return [isOverdue && (isSilent || isStranger), isStranger, share, isOverdue, isSilent].map(
      Number,
    );
  }
}

/** Compares lexicographically. */
function exceeds(a: readonly number[], b: readonly number[]): boolean {
  const at = a.findIndex((value, index) => value !== b[index]);
  return at !== -1 && (a[at] ?? 0) > (b[at] ?? 0);
}
