/**
 * Opens a resolver's sockets, and leaves port 53 free for a DNS server in the same namespace (ADR 44).
 *
 * A socket on 127.0.0.11:53 would make that server's bind to 0.0.0.0:53 fail. So the resolver binds another port, and an
 * sk_lookup program gives it the queries for port 53. An accepted TCP connection has the port that its client asked for.
 * A UDP socket always sends from its own port, so UDP replies leave through a raw socket.
 */
import { closeSync } from 'node:fs';
import { errorMessage } from '../base/error.ts';
import { ownFd } from '../base/io/own-fd.ts';
import type { Logger } from '../base/logger.ts';
import {
  AF,
  bindSocket,
  calls,
  encodeSocketAddress,
  type InheritedSockets,
  inNetns,
  int32,
  openNetns,
  openSocket,
  openTcpListenerInNetns,
  openUdpInNetns,
  SOCK,
} from '../dataplane/io/index.ts';
import {
  attachSocketLookup,
  BpfMap,
  createMap,
  linkProgram,
  loadProgram,
} from '../dataplane/kernel/index.ts';
import {
  DNS_PORT,
  encodeReplyPacket,
  NAMES_BYTECODE,
  type NameServerSockets,
} from '../dataplane/names/index.ts';
import { NAME_SERVER_ADDRESS, SECOND_NAME_SERVER_ADDRESS } from '../model/resolv-conf.ts';

/** IANA leaves this port unassigned. A random one could be a task's own, such as 50051 or 51820. */
export const REDIRECTED_PORT = 14;
/** In the order of the map of select-resolver.c. */
const ADDRESSES = [NAME_SERVER_ADDRESS, SECOND_NAME_SERVER_ADDRESS];
export const RESOLVERS_MAP = {
  type: 'sockets',
  keyBytes: 4,
  valueBytes: 4,
  entriesMax: 4,
} as const;
/** Such a socket sends whole IP packets, and gets no copies of the namespace's UDP traffic; raw(7). */
const IPPROTO_RAW = 255;
/** The source of almost every query, encoded once. */
const LOCALHOST = encodeSocketAddress('127.0.0.1', 0);

export class ResolverSockets {
  /** The descriptors that keep the programs attached. A successor holds them until it has attached its own. */
  readonly attachmentFds = new Set<number>();
  readonly #inherited: InheritedSockets;
  readonly #log: Logger;
  #lastError = '';

  constructor(inherited: InheritedSockets, log: Logger) {
    this.#inherited = inherited;
    this.#log = log;
  }

  /** @param netns `undefined` for the host's namespace, which gets no program. @throws SysError */
  open(netnsId: string, netns: string | undefined, address: string): NameServerSockets {
    const bind = (port: number, own: Own) => {
      const take = (protocol: 'tcp' | 'udp') =>
        this.#inherited.take(netnsId, protocol, address, port)?.fd;
      return {
        udpFd: own(take('udp') ?? openUdpInNetns(netns, address, port)),
        tcpFd: own(take('tcp') ?? openTcpListenerInNetns(netns, address, port)),
      };
    };
    // A predecessor's sockets on port 53 stay in use, because queries are waiting in them.
    const isBound = this.#inherited.has(netnsId, 'udp', address, DNS_PORT);
    if (netns !== undefined && ADDRESSES.includes(address) && !isBound)
      try {
        return closeOnError((own) =>
          this.#redirect(netns, address, bind(REDIRECTED_PORT, own), own),
        );
      } catch (cause) {
        const error = errorMessage(cause);
        if (error !== this.#lastError)
          this.#log.info({ netns, error }, 'resolver occupies port 53');
        this.#lastError = error;
      }
    return closeOnError((own) => bind(DNS_PORT, own));
  }

  #redirect(
    netns: string,
    address: string,
    sockets: NameServerSockets,
    own: Own,
  ): NameServerSockets {
    const raw = own(inNetns(netns, () => openSocket(AF.INET, SOCK.RAW, IPPROTO_RAW)));
    bindSocket(raw, address, 0);
    const attachment = attachProgram(netns, address, sockets);
    this.attachmentFds.add(attachment);
    return {
      ...sockets,
      redirect: {
        send: (reply, client) => {
          const packet = encodeReplyPacket(address, client, reply);
          const target =
            client.address === '127.0.0.1' ? LOCALHOST : encodeSocketAddress(client.address, 0);
          return calls().sendto(raw, packet, packet.length, 0, target, target.length) >= 0;
        },
        close: () => {
          this.attachmentFds.delete(attachment);
          for (const fd of [attachment, raw]) closeSync(fd);
        },
      },
    };
  }
}

/** @returns A descriptor, which keeps the program and its map alive. */
function attachProgram(
  netns: string,
  address: string,
  { udpFd, tcpFd }: NameServerSockets,
): number {
  const encode = (value: number) => Buffer.from(int32(value).buffer);
  using map = ownFd(createMap('shoal_resolvers', RESOLVERS_MAP));
  const resolvers = new BpfMap(map.fd, RESOLVERS_MAP);
  for (const [i, fd] of [udpFd, tcpFd].entries())
    resolvers.set(encode(2 * ADDRESSES.indexOf(address) + i), encode(fd));
  const code = linkProgram(NAMES_BYTECODE.select_resolver, { resolvers });
  using program = ownFd(loadProgram('select_resolver', 'socket-lookup', code));
  using target = ownFd(openNetns(netns));
  return attachSocketLookup(program.fd, target.fd);
}

/** Registers a descriptor for closing, and returns it. */
type Own = (fd: number) => number;

function closeOnError<Result>(open: (own: Own) => Result): Result {
  using opened = new DisposableStack();
  const result = open((fd) => opened.adopt(fd, closeSync));
  // The result owns the descriptors now.
  opened.move();
  return result;
}
