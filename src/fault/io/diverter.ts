import { randomInt } from 'node:crypto';
import { closeSync } from 'node:fs';
import { Prng } from '../../base/prng.js';
import {
  findRoute,
  getLink,
  isErrno,
  type Link,
  listLinks,
  type Netlink,
  omitLinkLocal,
  openPlainTap,
  removeFilter,
  setFilter,
  setLink,
  withNetlink,
} from '../../dataplane/io/index.js';
import {
  attachEgress,
  BpfMap,
  createMap,
  linkProgram,
  loadProgram,
} from '../../dataplane/kernel/index.js';
import { Shaper } from '../core/shaper.js';
import { BYTECODE } from '../wire/bytecode.js';
import type { LocalPart, Target } from '../wire/messages.js';
import { encodeLink, encodeTarget, hostOf, MAPS, readDestination } from '../wire/packet.js';
import { AF, libc, onReadable, openExemptSocket, SOCK, SOL_SOCKET, setOption } from './sys.js';

/** Without `renew` for this long, the kernel stops diverting. */
const LEASE_NS = 3_000_000_000n;
const PACKETS_PER_TURN = 256;
const TAP_QUEUE_PACKETS = 16_384;
const SO_SNDBUFFORCE = 32;
const SEND_BUFFER_BYTES = 8 << 20;
const ETHERNET_HEADER_BYTES = 14;
const ETHERTYPE = { ipv4: 0x0800, ipv6: 0x86dd };

interface Underlay {
  readonly tapIndex: number;
  readonly headerBytes: number;
}

interface Packet {
  readonly frame: Buffer;
  /** A `sockaddr_ll`. */
  readonly to: Buffer;
}

/**
 * Takes outgoing packets from the underlay links, passes them through a `Shaper` and sends them again. The TAPs
 * have no offloads, so the shaper sees packets as they are on the wire. Lasts as long as the process.
 */
export class Diverter {
  readonly #maps = {
    links: new BpfMap(createMap('shf_links', MAPS.links), MAPS.links),
    targets: new BpfMap(createMap('shf_targets', MAPS.targets), MAPS.targets),
  };
  readonly #program = loadProgram('shoal_fault', 'tc', linkProgram(BYTECODE.divert, this.#maps));
  readonly #socket = openExemptSocket(AF.PACKET, SOCK.RAW, 0);
  readonly #shaper = new Shaper<Packet>(new Prng(randomInt(2 ** 32)), ({ frame, to }) =>
    libc.sendto(this.#socket, frame, frame.length, 0, to, to.length),
  );
  readonly #attach: typeof attachEgress;
  /** The key is the link index. */
  readonly #underlays = new Map<number, Underlay>();
  /** Links with a filter, which would outlive the process. */
  readonly #filtered: number[] = [];
  /** Packets to other hosts were not diverted: the host has sent them on the TAP. */
  readonly #hosts = new Set<string>();
  readonly #received = Buffer.alloc(1 << 16);
  #timer: NodeJS.Timeout | undefined;

  constructor(attach = attachEgress) {
    this.#attach = attach;
    setOption(this.#socket, SOL_SOCKET, SO_SNDBUFFORCE, SEND_BUFFER_BYTES);
  }

  /** Attaches the program to the links that lead to the targets. Affects no packet yet. */
  prepare(targets: readonly Target[]): Promise<void> {
    return withNetlink(undefined, async (netlink) => {
      for (const address of new Set(targets.map((target) => target.address))) {
        this.#hosts.add(hostOf(address));
        for (const index of findRoute(netlink, address)?.links ?? [])
          if (!this.#underlays.has(index))
            await this.#addUnderlay(netlink, await getLink(netlink, index));
      }
    });
  }

  /** @param parts Those in effect. */
  update(parts: readonly LocalPart[]): void {
    this.#shaper.update(parts);
    const { targets } = this.#maps;
    const keys = parts.flatMap((part) => part.targets.map(encodeTarget));
    const wanted = new Set(keys.map((key) => key.toString('hex')));
    if (keys.length === 0) this.#shaper.advance(Infinity);
    for (const [key] of targets.entries())
      if (!wanted.has(key.toString('hex'))) targets.delete(key);
    for (const key of keys) targets.set(key, Buffer.alloc(1));
  }

  renew(): void {
    const leaseNs = process.hrtime.bigint() + LEASE_NS;
    for (const [index, { tapIndex, headerBytes }] of this.#underlays)
      this.#maps.links.set(
        Buffer.from(Uint32Array.of(index).buffer),
        encodeLink(leaseNs, tapIndex, headerBytes),
      );
  }

  /** Call this before the process exits. */
  async detach(): Promise<void> {
    this.update([]);
    for (const index of this.#filtered)
      await withNetlink(undefined, (netlink) => removeFilter(netlink, index, 0, 'egress'));
  }

  async #addUnderlay(netlink: Netlink, { index, name, framing }: Link): Promise<void> {
    if (framing === 'other') throw new Error(`link ${name} is neither Ethernet nor plain IP`);
    const tapName = `shf${process.pid}-${this.#underlays.size}`;
    const fd = openPlainTap(tapName, framing);
    const headerBytes = framing === 'ethernet' ? ETHERNET_HEADER_BYTES : 0;
    try {
      await omitLinkLocal(netlink, tapName);
      await setLink(netlink, { name: tapName, transmitQueueLength: TAP_QUEUE_PACKETS, isUp: true });
      const tap = await getLink(netlink, tapName);
      await this.#attachTo(netlink, index);
      this.#underlays.set(index, { tapIndex: tap.index, headerBytes });
    } catch (error) {
      closeSync(fd);
      throw error;
    }
    const to = {
      ipv4: linkAddress(index, ETHERTYPE.ipv4),
      ipv6: linkAddress(index, ETHERTYPE.ipv6),
    };
    onReadable(fd, () => this.#read(fd, headerBytes, to));
  }

  async #attachTo(netlink: Netlink, index: number): Promise<void> {
    try {
      this.#attach(this.#program, index);
    } catch (error) {
      // Kernels before 6.6 refuse the link with EINVAL.
      if (!isErrno(error, 'EINVAL')) throw error;
      await setFilter(netlink, index, this.#program, 0, 'egress');
      this.#filtered.push(index);
    }
  }

  #read(fd: number, headerBytes: number, addresses: Record<keyof typeof ETHERTYPE, Buffer>): void {
    const nowMs = performance.now();
    for (let i = 0; i < PACKETS_PER_TURN; i++) {
      const length = libc.read(fd, this.#received, this.#received.length);
      if (length <= 0) break;
      const frame = Buffer.from(this.#received.subarray(0, length));
      const destination = readDestination(frame, headerBytes);
      if (destination === undefined || !this.#hosts.has(destination.host)) continue;
      const to = destination.host.length === 4 ? addresses.ipv4 : addresses.ipv6;
      this.#shaper.push({ frame, to }, length - headerBytes, destination, nowMs);
    }
    this.#advance();
  }

  #advance(): void {
    this.#shaper.advance(performance.now());
    clearTimeout(this.#timer);
    const waitMs = this.#shaper.nextDeadlineMs() - performance.now();
    if (waitMs !== Infinity) this.#timer = setTimeout(() => this.#advance(), Math.max(1, waitMs));
  }
}

/** `struct sockaddr_ll`, packet(7). */
function linkAddress(index: number, ethertype: number): Buffer {
  const address = Buffer.alloc(20);
  address.writeUInt16LE(AF.PACKET);
  address.writeUInt16BE(ethertype, 2);
  address.writeUInt32LE(index, 4);
  return address;
}

/** Removes the filters that a killed injector leaves on a kernel before 6.6. */
export function removeDiverterFilters(): Promise<void> {
  return withNetlink(undefined, async (netlink) => {
    for (const { index } of await listLinks(netlink))
      await removeFilter(netlink, index, 0, 'egress');
  });
}
