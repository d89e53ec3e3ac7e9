import { networkInterfaces } from 'node:os';
import {
  findLink,
  ignoring,
  type Link,
  listLinks,
  type Netlink,
  setFilter,
} from '../../../io/index.js';
import { Mirror } from '../../../kernel/core/mirror.js';
import { FIREWALL_FILTER, GATE_FILTER } from '../../../kernel/io/devices.js';
import type { Programs } from '../../../kernel/io/programs.js';
import { encode, indexKey, MAPS, PRESENT } from '../../../kernel/wire/layout.js';
import { parseAddress } from '../../../wire/address.js';
import { chooseExternalLinks } from '../core/external-links.js';
import { divertFirstPackets, isDiverting } from './firewall.js';

const MTU_BYTES_MAX = 0xffff;

/** Keeps `from_outside` on the host's Ethernet links that have addresses. Clients on other links use the proxy. */
export class ExternalDevices {
  readonly #programs: Programs;
  readonly #externalDevices: Mirror;
  readonly #locals: Mirror;
  #links = new Set<number>();
  /** By address, the links whose clients use the proxy. */
  #proxied = new Map<string, string>();
  /** The veth for which the nftables table was loaded. */
  #divertedTo = 0;
  #onFailure: ((reason: string) => void) | undefined;

  /** @param onFailure Called once, if nftables is not available. */
  constructor(programs: Programs, onFailure: (reason: string) => void) {
    this.#onFailure = onFailure;
    this.#programs = programs;
    this.#externalDevices = new Mirror(programs.maps.external_devs);
    this.#locals = new Mirror(programs.maps.locals);
  }

  /** Whether nftables has refused the table, and has not accepted it since. */
  get hasFailed(): boolean {
    return this.#onFailure === undefined && this.#divertedTo === 0;
  }

  has(index: number): boolean {
    return this.#links.has(index);
  }

  /** The next `update` attaches the link's filter again. @returns Whether it is an external device. */
  forget(index: number): boolean {
    return this.#links.delete(index);
  }

  /** Whether the address is on a link whose clients use the proxy. */
  isProxied(address: readonly number[]): boolean {
    return this.#proxied.has(encode('address', { words: address }).toString('hex'));
  }

  /** The links with addresses that are not external devices. */
  get proxiedLinks(): string[] {
    return [...new Set(this.#proxied.values())];
  }

  /** @param entry The veth of the host's attachment to the ingress network. */
  async update(netlink: Netlink, entry: number): Promise<void> {
    const { fds } = this.#programs;
    const { index: loopback, rank, hook } = FIREWALL_FILTER;
    if (!this.has(loopback)) await setFilter(netlink, loopback, fds.from_firewall, rank, hook);
    if (entry !== this.#divertedTo || !isDiverting()) {
      const peer = (await findLink(netlink, entry))?.peerIndex;
      const inner = peer === undefined ? undefined : await findLink(netlink, peer);
      // Its routes appear when it has been configured, which leads here again.
      if (!inner?.isUp) return;
      try {
        await divertFirstPackets(inner.name);
      } catch (error) {
        this.#onFailure?.((error as Error).message);
        this.#onFailure = undefined;
        return;
      }
      this.#divertedTo = entry;
    }
    const own = ownAddresses().slice(0, MAPS.locals.entriesMax);
    this.#locals.replace(own.map(({ bytes }) => [bytes, PRESENT]));
    const addressed: Link[] = [];
    for (const name of new Set(own.map(({ name }) => name))) {
      const link = await findLink(netlink, name);
      if (link !== undefined) addressed.push(link);
    }
    const all = addressed.some(({ kind }) => kind === 'bridge') ? await listLinks(netlink) : [];
    const devices = [...chooseExternalLinks(addressed, all)].slice(
      0,
      MAPS.external_devs.entriesMax,
    );
    this.#externalDevices.replace(
      devices.map(([index, link]) => [indexKey(index), encodeDevice(link)]),
    );
    const added = devices.filter(([index]) => !this.has(index));
    this.#links = new Set([loopback, ...devices.map(([index]) => index)]);
    // Clients reach an address on the loopback device through other links.
    const others = new Set(
      addressed.filter(({ index }) => !this.has(index)).map(({ name }) => name),
    );
    this.#proxied = new Map(
      own
        .filter(({ name }) => others.has(name))
        .map(({ name, bytes }) => [bytes.toString('hex'), name]),
    );
    for (const [index] of added)
      await setFilter(netlink, index, fds.from_outside, GATE_FILTER).catch(ignoring('ENODEV'));
  }
}

function encodeDevice({ mtuBytes, mac = '0' }: Link): Buffer {
  return encode('external_dev', {
    mtu: Math.min(mtuBytes, MTU_BYTES_MAX),
    mac: Number.parseInt(mac.replaceAll(':', ''), 16),
  });
}

/** Tasks have their own routes to the clients on Shoal's links. */
function ownAddresses(): { name: string; bytes: Buffer }[] {
  return Object.entries(networkInterfaces()).flatMap(([label, addresses = []]) =>
    addresses.flatMap(({ address, scopeid }) => {
      const bytes = parseAddress(address);
      if (
        bytes === undefined ||
        scopeid ||
        label.startsWith('shoal-') ||
        /^127\.|^::1$/.test(address)
      )
        return [];
      return {
        name: label.replace(/:.*/, ''),
        bytes: Buffer.from(bytes),
      };
    }),
  );
}
