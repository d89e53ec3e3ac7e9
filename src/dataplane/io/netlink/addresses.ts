import ipaddr from 'ipaddr.js';
import { canonicalAddress } from '../../../base/ip-address.ts';
import { AF } from '../sockets.ts';
import { findLink, type Link } from './links.ts';
import {
  attribute,
  decodeAttributes,
  type NetlinkMessage,
  NLM_F_DUMP,
  RTM,
  u8,
  u32,
} from './message.ts';
import type { Netlink, NetlinkRequest } from './socket.ts';

// linux/if_addr.h
const IFADDRMSG_BYTES = 8;
const IFA_ADDRESS = 1;
const IFA_LOCAL = 2;
const IFA_F_NODAD = 2;
const RT_SCOPE_LINK = 253;
const IFA_CACHEINFO = 6;
const IFA_RT_PRIORITY = 9;
/** This metric marks a floating address. `IFA_PROTO` is made for that, but needs Linux 5.18. */
const FLOATING_METRIC = 9474;

/** An address literal as netlink takes it. */
export function encodeAddress(address: string): { family: number; bytes: Buffer } {
  const bytes = Buffer.from(ipaddr.parse(address).toByteArray());
  return { family: bytes.length === 4 ? AF.INET : AF.INET6, bytes };
}

/**
 * Adds an address to a link, or keeps it. The swarm allocates unique addresses: without duplicate address
 * detection they work at once.
 */
export function setAddress(netlink: Netlink, index: number, cidr: string): Promise<void> {
  return netlink.upsert(`add address ${cidr}`, RTM.NEWADDR, encodeLinkAddress(index, cidr));
}

/**
 * Adds or renews a floating address, which the kernel deletes after its lifetime. It is deprecated from the start, so the
 * host does not choose it as a source.
 *
 * @param isRenewal Without it the call fails if the link has the address, which may be the operator's.
 */
export async function setFloatingAddress(
  netlink: Netlink,
  index: number,
  address: string,
  lifetimeMs: number,
  isRenewal: boolean,
): Promise<void> {
  await netlink[isRenewal ? 'upsert' : 'create'](`add address ${address}`, RTM.NEWADDR, [
    ...encodeLinkAddress(index, address),
    attribute(IFA_CACHEINFO, u32(0, lifetimeMs / 1000, 0, 0)),
    attribute(IFA_RT_PRIORITY, u32(FLOATING_METRIC)),
  ]);
}

/** Returns whether the message is about a floating address. Each renewal causes one, which watchers should ignore. */
export function isAboutFloatingAddress({
  type,
  body,
}: Pick<NetlinkMessage, 'type' | 'body'>): boolean {
  if (type !== RTM.NEWADDR && type !== RTM.DELADDR) return false;
  const metric = decodeAttributes(body, IFADDRMSG_BYTES).get(IFA_RT_PRIORITY)?.readUInt32LE();
  return metric === FLOATING_METRIC && body[1] === (body[0] === AF.INET ? 32 : 128);
}

export function removeAddress(netlink: Netlink, index: number, cidr: string): Promise<void> {
  return netlink.change(`delete address ${cidr}`, RTM.DELADDR, encodeLinkAddress(index, cidr));
}

function encodeLinkAddress(index: number, cidr: string): Buffer[] {
  const [address = '', prefix] = cidr.split('/');
  const { family, bytes } = encodeAddress(address);
  const flags = family === AF.INET6 ? IFA_F_NODAD : 0;
  // With this scope the kernel never picks the address as the source for another link.
  const scope = address.startsWith('169.254.') && prefix === '32' ? RT_SCOPE_LINK : 0;
  return [
    u8(family, Number(prefix ?? bytes.length * 8), flags, scope),
    u32(index),
    attribute(IFA_LOCAL, bytes),
    attribute(IFA_ADDRESS, bytes),
  ];
}

export function decodeAddress(bytes: Buffer): string {
  return ipaddr.fromByteArray([...bytes]).toString();
}

const dumpRequest = (index: number): NetlinkRequest => ({
  what: 'list addresses',
  type: RTM.GETADDR,
  flags: NLM_F_DUMP,
  parts: [u32(0, index)],
});

function decodeDump(bodies: readonly Buffer[]) {
  return bodies.flatMap((body) => {
    const values = decodeAttributes(body, IFADDRMSG_BYTES);
    const bytes = values.get(IFA_LOCAL) ?? values.get(IFA_ADDRESS);
    if (bytes === undefined) return [];
    const isFloating = isAboutFloatingAddress({ type: RTM.NEWADDR, body });
    return { index: body.readUInt32LE(4), bytes, prefix: body[1] as number, isFloating };
  });
}

const dumpAddresses = async (netlink: Netlink, index: number) =>
  decodeDump(await netlink.request(dumpRequest(index)));

/** Lists the IP addresses of all links in their canonical form, on this thread. */
export function queryAddresses(netlink: Netlink) {
  return decodeDump(netlink.query(dumpRequest(0))).flatMap(({ bytes, ...rest }) => {
    const isIp = bytes.length === 4 || bytes.length === 16;
    const address = isIp ? canonicalAddress(decodeAddress(bytes)) : undefined;
    return address === undefined ? [] : { ...rest, address };
  });
}

/** The addresses of a link, with prefix lengths; IPv4 first. */
export async function listAddresses(netlink: Netlink, index: number): Promise<string[]> {
  return (await dumpAddresses(netlink, index))
    .filter((one) => one.index === index)
    .map(({ bytes, prefix }) => `${decodeAddress(bytes)}/${prefix}`);
}

/** Returns the link that has this address, also if it is down. One that works is preferred. */
export async function findLinkOfAddress(
  netlink: Netlink,
  address: string,
): Promise<Link | undefined> {
  const { bytes } = encodeAddress(address);
  const holders = (await dumpAddresses(netlink, 0)).filter((one) => one.bytes.equals(bytes));
  const links = await Promise.all(holders.map(({ index }) => findLink(netlink, index)));
  return links.find((link) => link?.hasCarrier) ?? links[0];
}
