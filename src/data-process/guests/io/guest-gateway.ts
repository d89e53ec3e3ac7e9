import { createSocket, type Socket } from 'node:dgram';
import { closeSync } from 'node:fs';
import { withoutPrefix } from '../../../base/ip-address.ts';
import type { Logger } from '../../../base/logger.ts';
import {
  addVeth,
  configured,
  configureLink,
  createNetns,
  MAIN_TABLE,
  netnsIdentity,
  openUdpInNetns,
  removeLinks,
  setNeighbor,
  setRoute,
  setSocketOption,
  withNetlink,
} from '../../../dataplane/io/index.ts';
import { setNamespaceSysctls } from '../../namespace-sysctls.ts';
import { setClientRoutes } from '../../routes/io/client-namespace.ts';
import type { RouteNextHop } from '../../routes/io/network-routes.ts';
import { answerDhcp } from '../core/lease.ts';
import { findIpv4, GATEWAY_MAC, type Guest, gatewayLinkNames } from '../model/guest.ts';
import { DHCP_PORTS, decodeDhcpRequest } from '../wire/dhcp.ts';
import { connectGuestLinks } from './guest-links.ts';

/** The overlay enforces the network's MTU, which can change, so the veths must not be the limit. */
const VETH_MTU_BYTES = 65_520;
const SYSCTLS = {
  'net.ipv4.ip_forward': '1',
  'net.ipv6.conf.all.forwarding': '1',
  'net.ipv6.conf.default.disable_ipv6': '0',
  'net.ipv6.conf.default.accept_dad': '0',
};

/**
 * A guest's private gateway: an anonymous network namespace that has the network's reserved gateway address. It serves
 * DHCP, and forwards routed prefixes to their selected gateways. It holds no state and ends with this process.
 */
export class GuestGateway {
  readonly #fd = createNetns();
  readonly netns = `/proc/self/fd/${this.#fd}`;
  readonly netnsId = netnsIdentity(this.netns);
  readonly #log: Logger;
  #guest: Guest;
  #dhcp: Socket | undefined;
  #prefixes: readonly string[] = [];
  #hasWarned = false;

  constructor(guest: Guest, log: Logger) {
    this.#guest = guest;
    this.#log = log;
  }

  get address(): string {
    return withoutPrefix(findIpv4(this.#guest.gateways));
  }

  /** Replaces the links of an earlier process's gateway. The guest reaches this one after `connect`. */
  async open(): Promise<void> {
    const { netns } = this;
    const { gateways, mac, mtuBytes } = this.#guest;
    const { downlink, uplink } = gatewayLinkNames(this.#guest);
    setNamespaceSysctls(netns, SYSCTLS);
    await withNetlink(undefined, async (netlink) => {
      await removeLinks(netlink, [downlink, uplink]);
      for (const name of [downlink, uplink]) {
        const end = { name, mtuBytes: VETH_MTU_BYTES };
        await addVeth(netlink, end, end, netns);
      }
    });
    await configureLink(netns, { name: downlink, mac: GATEWAY_MAC, addresses: gateways });
    // Routed packets enter the overlay from the guest's MAC, so they keep its identity and replies bypass the gateway.
    await configureLink(netns, { name: uplink, mac, mtuBytes, omitsLinkLocal: true });
    this.#openDhcp(downlink);
  }

  connect(): Promise<void> {
    return connectGuestLinks(this.#guest);
  }

  async update(guest: Guest, hops: readonly RouteNextHop[]): Promise<void> {
    this.#guest = guest;
    this.#prefixes = hops.map(({ prefix }) => prefix);
    const { uplink } = gatewayLinkNames(guest);
    // The uplink has no subnet and receives nothing, so each next hop needs a host route and a static neighbour entry.
    await withNetlink(this.netns, async (netlink) => {
      const link = netlink.indexOf(uplink);
      for (const { address, mac } of hops.flatMap(({ gateway }) => gateway ?? [])) {
        const destination = `${address}/${address.includes(':') ? 128 : 32}`;
        await setNeighbor(netlink, link, address, mac);
        await setRoute(netlink, { destination, table: MAIN_TABLE, link, isDirect: true });
      }
    });
    const routes = hops.map(({ prefix, gateway }) => ({
      destination: prefix,
      nextHop: gateway && { gateway: gateway.address, linkAddress: '' },
    }));
    await setClientRoutes(this.netns, routes, uplink);
  }

  close(): void {
    this.#dhcp?.close();
    closeSync(this.#fd);
  }

  #openDhcp(link: string): void {
    const fd = configured(openUdpInNetns(this.netns, '0.0.0.0', DHCP_PORTS.server), (socket) => {
      setSocketOption(socket, 'SO_BINDTODEVICE', Buffer.from(link));
      setSocketOption(socket, 'SO_BROADCAST');
      // virtio passes partial checksums on, which clients with packet sockets can take for corrupt.
      setSocketOption(socket, 'SO_NO_CHECK');
    });
    this.#dhcp = createSocket('udp4', (message) => this.#onDhcp(message))
      .on('error', ({ message }) => this.#log.debug({ error: message }, 'DHCP socket failed'))
      .bind({ fd });
  }

  #onDhcp(message: Buffer): void {
    const request = decodeDhcpRequest(message);
    if (request === undefined) return;
    const { tap, mac } = this.#guest;
    if (request.mac !== mac && !this.#hasWarned) {
      this.#hasWarned = true;
      this.#log.warn(
        { tap, expected: mac, found: request.mac },
        "guest's MAC differs from its attachment's: attach it again with --mac",
      );
    }
    const reply = answerDhcp(request, this.#guest, this.#prefixes);
    if (reply) this.#dhcp?.send(reply.message, DHCP_PORTS.client, reply.to);
  }
}
