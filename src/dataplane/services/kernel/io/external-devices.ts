import { networkInterfaces } from 'node:os';
import { isDeepStrictEqual } from 'node:util';
import type { HostState } from '../../../host/index.ts';
import { findLink, type Link, listLinks, type Netlink } from '../../../io/index.ts';
import { Mirror } from '../../../kernel/core/mirror.ts';
import { GATE_FILTER } from '../../../kernel/io/devices.ts';
import type { Programs } from '../../../kernel/io/programs.ts';
import { encode, indexKey, MAPS, PRESENT } from '../../../kernel/wire/layout.ts';
import { parseAddress } from '../../../wire/address.ts';
import { chooseExternalLinks } from '../core/external-links.ts';

const MTU_BYTES_MAX = 0xffff;
const OWNER = 'links of published ports';

/** Declares `from_outside` on the host's Ethernet links that have addresses. Clients on other links use the proxy. */
export class ExternalDevices {
  readonly #programs: Programs;
  readonly #host: HostState;
  readonly #externalDevices: Mirror;
  readonly #locals: Mirror;
  /** Maps the index of each link that has the filter to its name. */
  #filtered = new Map<number, string>();
  /** Maps an address to the name of its link, if the clients on that link use the proxy. */
  #proxied = new Map<string, string>();

  constructor(programs: Programs, host: HostState) {
    this.#programs = programs;
    this.#host = host;
    this.#externalDevices = new Mirror(programs.maps.external_devs);
    this.#locals = new Mirror(programs.maps.locals);
  }

  has(index: number): boolean {
    return this.#filtered.has(index);
  }

  /** Returns whether the address is on a link whose clients use the proxy. */
  isProxied(address: readonly number[]): boolean {
    return this.#proxied.has(encode('address', { words: address }).toString('hex'));
  }

  /** Returns the links with addresses that are not external devices. */
  get proxiedLinks(): string[] {
    return [...new Set(this.#proxied.values())];
  }

  async update(netlink: Netlink): Promise<void> {
    const own = ownAddresses().slice(0, MAPS.locals.entriesMax);
    this.#locals.replace(own.map(({ bytes }) => [bytes, PRESENT]));
    const addressed = await findLinks(netlink, new Set(own.map(({ name }) => name)));
    const all = addressed.some(({ kind }) => kind === 'bridge') ? await listLinks(netlink) : [];
    const devices = new Map(
      [...chooseExternalLinks(addressed, all)].slice(0, MAPS.external_devs.entriesMax),
    );
    this.#externalDevices.replace(
      Array.from(devices, ([index, link]) => [indexKey(index), encodeDevice(link)]),
    );
    // Clients reach an address on the loopback device through other links.
    const others = new Set(
      addressed
        .filter(({ index, name }) => !devices.has(index) && name !== 'lo')
        .map(({ name }) => name),
    );
    this.#proxied = new Map(
      own
        .filter(({ name }) => others.has(name))
        .map(({ name, bytes }) => [bytes.toString('hex'), name]),
    );
    // A link keeps its filter without a carrier or an address: the host would reset open flows when those return.
    const links = await findLinks(netlink, new Set([...this.#filtered.keys(), ...devices.keys()]));
    const filtered = new Map(links.map(({ index, name }) => [index, name]));
    if (isDeepStrictEqual(filtered, this.#filtered)) return;
    this.#filtered = filtered;
    await this.#host.want(
      OWNER,
      links.map(({ name }) => this.#programs.filter('from_outside', name, GATE_FILTER)),
    );
  }

  /** Stops repairing the filters, and leaves them in place. */
  close(): void {
    this.#host.release(OWNER);
  }
}

async function findLinks(netlink: Netlink, links: Set<string | number>): Promise<Link[]> {
  const found = await Promise.all(Array.from(links, (link) => findLink(netlink, link)));
  return found.filter((link) => link !== undefined);
}

function encodeDevice({ mtuBytes, mac = '0' }: Link): Buffer {
  return encode('external_dev', {
    mtu: Math.min(mtuBytes, MTU_BYTES_MAX),
    mac: Number.parseInt(mac.replaceAll(':', ''), 16),
  });
}

/** Returns the host's addresses, except on Shoal's own links: tasks have their own routes to the clients there. */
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
