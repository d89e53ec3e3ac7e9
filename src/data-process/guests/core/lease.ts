/** A stateless DHCP server: the guest's lease is its attachment. */
import ipaddr from 'ipaddr.js';
import { withoutPrefix } from '../../../base/ip-address.ts';
import { findIpv4, type Guest } from '../model/guest.ts';
import {
  DHCP_OPTION,
  DHCP_TYPE,
  type DhcpOption,
  type DhcpRequest,
  encodeClasslessRoute,
  encodeDhcpReply,
  encodeIp,
  encodeNumber,
  NO_ADDRESS,
} from '../wire/dhcp.ts';

/** The lease outlasts an outage of the server, while frequent renewals deliver new routes and a new MTU. */
const LEASE_SECONDS = 86_400;
const RENEWAL_SECONDS = 60;
/** BusyBox's client ignores the renewal time, and renews after half of the lease. The other half covers an outage. */
const BUSYBOX = { vendorClass: 'udhcp', leaseSeconds: 240 };
const BROADCAST = '255.255.255.255';

/** Clients pass names to shell scripts, and some reject a lease with an invalid one. */
const encodeLabel = (name: string) =>
  Buffer.from(/^[a-z0-9][a-z0-9-]{0,62}$/i.test(name) ? name : '');

/**
 * Follows RFC 2131 §4.3. Replies to an unconfigured client are broadcast, which reaches only this guest.
 *
 * @param prefixes The network's routed prefixes, of both families.
 */
export function answerDhcp(
  request: DhcpRequest,
  guest: Guest,
  prefixes: readonly string[],
): { readonly message: Buffer; readonly to: string } | undefined {
  const address = withoutPrefix(findIpv4(guest.addresses));
  const gateway = withoutPrefix(findIpv4(guest.gateways));
  const { type, clientAddress, requestedAddress = clientAddress, server = gateway } = request;
  if (request.mac !== guest.mac || server !== gateway) return undefined;
  const reply = (replyType: number, offered: string, options: readonly DhcpOption[]) => ({
    message: encodeDhcpReply(request, replyType, offered, [
      [DHCP_OPTION.SERVER, encodeIp(gateway)],
      ...options,
    ]),
    to: clientAddress === address && replyType === DHCP_TYPE.ACK ? address : BROADCAST,
  });
  const settings = listSettings(guest, gateway, prefixes);
  const isBusyBox = request.vendorClass?.startsWith(BUSYBOX.vendorClass);
  const lease: DhcpOption[] = [
    [DHCP_OPTION.LEASE_TIME, encodeNumber(isBusyBox ? BUSYBOX.leaseSeconds : LEASE_SECONDS, 4)],
    [DHCP_OPTION.RENEWAL_TIME, encodeNumber(RENEWAL_SECONDS, 4)],
    ...settings,
  ];
  if (type === DHCP_TYPE.DISCOVER) return reply(DHCP_TYPE.OFFER, address, lease);
  if (type === DHCP_TYPE.INFORM) return reply(DHCP_TYPE.ACK, NO_ADDRESS, settings);
  if (type !== DHCP_TYPE.REQUEST) return undefined;
  return requestedAddress === address
    ? reply(DHCP_TYPE.ACK, address, lease)
    : reply(DHCP_TYPE.NAK, NO_ADDRESS, []);
}

function listSettings(guest: Guest, gateway: string, prefixes: readonly string[]): DhcpOption[] {
  const [, bits] = ipaddr.parseCIDR(findIpv4(guest.addresses));
  const routed = prefixes.filter((prefix) => !prefix.includes(':'));
  return [
    [DHCP_OPTION.NETMASK, encodeNumber(2 ** 32 - 2 ** (32 - bits), 4)],
    // A default route that leads nowhere would displace that of the guest's other interface.
    [DHCP_OPTION.ROUTER, routed.includes('0.0.0.0/0') ? encodeIp(gateway) : Buffer.of()],
    [DHCP_OPTION.DNS, encodeIp(gateway)],
    [DHCP_OPTION.MTU, encodeNumber(guest.mtuBytes, 2)],
    [DHCP_OPTION.HOSTNAME, encodeLabel(guest.name)],
    // systemd-resolved sends no single label to a DNS server, but `web.NETWORK` resolves too.
    [DHCP_OPTION.DOMAIN, encodeLabel(guest.networkName)],
    [
      DHCP_OPTION.ROUTES,
      Buffer.concat(routed.map((prefix) => encodeClasslessRoute(prefix, gateway))),
    ],
  ];
}
