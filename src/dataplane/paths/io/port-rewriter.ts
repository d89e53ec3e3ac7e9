import { closeSync } from 'node:fs';
import {
  boundPort,
  calls,
  encodeSocketAddress,
  findRoute,
  Netlink,
  readSocketOption,
  SOCK,
} from '../../io/index.ts';
import { attachEgress, BpfMap, createMap, linkProgram, loadProgram } from '../../kernel/index.ts';
import { BYTECODE } from '../wire/bytecode.ts';
import type { UdpEndpoint } from '../wire/messages.ts';
import { familyOf, openEnvelopeSocket, type SocketFamily } from './sockets.ts';

/** `struct sender` of bpf/source-port.c, for each family. */
const SENDERS = { type: 'hash', keyBytes: 8, valueBytes: 8, entriesMax: 2 } as const;
const TESTS_OFFSET = 4;
const LINKS_MAX = 64;
/** Attaching waits for the kernel's other processors, so it is not repeated more often for a link. */
const ATTACH_INTERVAL_MS = 60_000;

interface Loaded {
  readonly map: BpfMap;
  readonly program: number;
  readonly routes: Netlink;
}

/**
 * Provides UDP sockets whose datagrams leave from the data port although the vxlan device holds it. Unlike a raw socket
 * they can send GSO batches. A program at the link's egress rewrites their source port, from Linux 6.6. It ends with this
 * process.
 *
 * Routing rules, IPsec, the host's NAT or its firewall may keep a datagram from the program. So an empty one is sent
 * first, which the program counts and drops.
 */
export class PortRewriter {
  readonly #dataPort: number;
  readonly #sockets = new Map<SocketFamily, { readonly fd: number; readonly cookie: Buffer }>();
  /** The key is the index of the link. A descriptor of -1 means that attaching has failed. */
  readonly #links = new Map<number, { readonly fd: number; readonly atMs: number }>();
  readonly #fds: number[] = [];
  /** `#loaded` is null if this host cannot load the program. */
  #loaded: Loaded | null | undefined;

  constructor(dataPort: number) {
    this.#dataPort = dataPort;
  }

  /** @returns The family's socket, if its datagrams to `to` get the data port now. It stays open until `close`. */
  socketTo(to: UdpEndpoint, nowMs: number): number | undefined {
    if (this.#loaded === undefined) this.#loaded = this.#load();
    if (this.#loaded === null) return undefined;
    const { map, program, routes } = this.#loaded;
    try {
      const socket = this.#socket(familyOf(to.address), map);
      if (socket === undefined) return undefined;
      const passes = () => {
        const tests = () => map.get(socket.cookie)?.readUInt32LE(TESTS_OFFSET);
        const before = tests();
        const address = encodeSocketAddress(to.address, to.port);
        calls().sendto(socket.fd, null, 0, 0, address, address.length);
        return tests() !== before;
      };
      const links = findRoute(routes, to.address)?.links ?? [];
      for (const link of links) if (!this.#links.has(link)) this.#attach(program, link, nowMs);
      const isAttached = (link: number) => (this.#links.get(link)?.fd ?? -1) !== -1;
      if (links.length > 0 && links.every(isAttached) && passes()) return socket.fd;
      // A link that has been removed and added again has lost the program.
      for (const link of links) this.#attach(program, link, nowMs);
    } catch {
      // The caller then uses a raw socket, which is only slower.
    }
    return undefined;
  }

  close(): void {
    for (const { fd } of this.#links.values()) if (fd !== -1) closeSync(fd);
    for (const fd of this.#fds.splice(0)) closeSync(fd);
    this.#links.clear();
    this.#loaded?.routes.close();
    this.#loaded = null;
  }

  #load(): Loaded | null {
    try {
      const map = new BpfMap(this.#own(createMap('shoal_senders', SENDERS)), SENDERS);
      const code = linkProgram(BYTECODE.source_port, { senders: map });
      const program = this.#own(loadProgram('source_port', 'tc', code));
      return { map, program, routes: new Netlink() };
    } catch {
      return null;
    }
  }

  #socket(family: SocketFamily, map: BpfMap) {
    const known = this.#sockets.get(family);
    if (known !== undefined) return known;
    const fd = openEnvelopeSocket(family, SOCK.DGRAM, family.any);
    if (fd === -1) return undefined;
    const socket = { fd: this.#own(fd), cookie: Buffer.alloc(SENDERS.keyBytes) };
    this.#sockets.set(family, socket);
    readSocketOption(fd, 'SO_COOKIE', socket.cookie);
    const sender = Buffer.alloc(SENDERS.valueBytes);
    sender.writeUInt16BE(boundPort(fd), 0);
    sender.writeUInt16BE(this.#dataPort, 2);
    map.set(socket.cookie, sender);
    return socket;
  }

  #attach(program: number, link: number, nowMs: number): void {
    const old = this.#links.get(link);
    if (old !== undefined && nowMs - old.atMs < ATTACH_INTERVAL_MS) return;
    // Links come and go with a VPN. The one that was attached first makes room.
    const [oldest = link] = this.#links.keys();
    this.#detach(old === undefined && this.#links.size >= LINKS_MAX ? oldest : link);
    this.#links.set(link, { fd: -1, atMs: nowMs });
    // The program runs first, so that the fault injector and other programs see the final port.
    this.#links.set(link, { fd: attachEgress(program, link, true), atMs: nowMs });
  }

  #detach(link: number): void {
    const fd = this.#links.get(link)?.fd ?? -1;
    if (fd !== -1) closeSync(fd);
    this.#links.delete(link);
  }

  #own(fd: number): number {
    this.#fds.push(fd);
    return fd;
  }
}
