import type { Socket as UdpSocket } from 'node:dgram';
import type { Socket as TcpSocket } from 'node:net';
import type { ListenFailure } from '../../model.ts';
import { ANY_ADDRESS } from '../core/bind.ts';
import type { ProxyDriverOptions, ProxyPolicy } from '../core/proxy-driver.ts';

/** Sockets that connect from another network namespace, for ports in host mode. */
export interface NamespaceSockets {
  /** @param source As `ChosenBackend.source`. */
  tcp(netns: string, address: string, source?: string): TcpSocket;
  udp(netns: string, address: string, source?: string): Promise<UdpSocket>;
  /** A socket that connects from this address and port (0: any), which need not belong to the host. @throws Error */
  as?(address: string, port: number, link?: string): TcpSocket;
  /** The same for UDP. */
  udpAs?(address: string, port: number, link?: string): Promise<UdpSocket>;
}

export interface PortableOptions extends ProxyDriverOptions {
  readonly policy: ProxyPolicy;
  readonly sockets: NamespaceSockets;
}

/** Tracks the listening sockets of published ports, by listener and address. */
export class ListenSockets<Socket> {
  readonly #listeners = new Map<number, Map<string, Socket>>();
  readonly #closeSocket: (socket: Socket) => void;

  constructor(closeSocket: (socket: Socket) => void) {
    this.#closeSocket = closeSocket;
  }

  /**
   * Opens a listener at these addresses, or moves it there.
   *
   * @param openAt Rejects with the system error.
   * @returns The addresses that failed.
   */
  async open(
    listener: number,
    addresses: readonly string[],
    openAt: (address: string) => Promise<Socket>,
  ): Promise<readonly ListenFailure[]> {
    const sockets = this.#listeners.getOrInsertComputed(listener, () => new Map<string, Socket>());
    // Old sockets are closed first: a wildcard address conflicts with specific ones.
    for (const [address, socket] of sockets) {
      if (addresses.includes(address)) continue;
      this.#closeSocket(socket);
      sockets.delete(address);
    }
    const failures: ListenFailure[] = [];
    for (const address of addresses) {
      if (sockets.has(address)) continue;
      try {
        const socket = await openAt(address);
        // The listener may have been closed meanwhile.
        if (this.#listeners.get(listener) !== sockets) {
          this.#closeSocket(socket);
          return failures;
        }
        sockets.set(address, socket);
      } catch (error) {
        failures.push({ address, errno: errnoOf(error) });
      }
    }
    return failures;
  }

  close(listener: number): void {
    for (const socket of this.#listeners.get(listener)?.values() ?? []) this.#closeSocket(socket);
    this.#listeners.delete(listener);
  }

  closeAll(): void {
    for (const listener of [...this.#listeners.keys()]) this.close(listener);
  }
}

/** Returns whether listening on all addresses failed because the host has no IPv6. */
export function isWithoutIpv6(address: string, error: unknown): boolean {
  const errno = errnoOf(error);
  return ANY_ADDRESS.includes(address) && (errno === 'EAFNOSUPPORT' || errno === 'EADDRNOTAVAIL');
}

export function errnoOf(error: unknown): string {
  return (error as NodeJS.ErrnoException).code ?? 'unknown';
}
