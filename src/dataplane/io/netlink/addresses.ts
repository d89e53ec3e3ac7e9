import ipaddr from 'ipaddr.js';
import { findLink, type Link } from './links.js';
import {
  AF_INET,
  AF_INET6,
  attribute,
  decodeAttributes,
  NLM_F_CREATE,
  NLM_F_DUMP,
  NLM_F_REPLACE,
  u8,
  u32,
} from './message.js';
import type { Netlink } from './socket.js';

// linux/if_addr.h
const RTM_NEWADDR = 20;
const RTM_DELADDR = 21;
const RTM_GETADDR = 22;
const IFADDRMSG_BYTES = 8;
const IFA_ADDRESS = 1;
const IFA_LOCAL = 2;
const IFA_F_NODAD = 2;

/** An address literal as netlink takes it. */
export function encodeAddress(address: string): { family: number; bytes: Buffer } {
  const bytes = Buffer.from(ipaddr.parse(address).toByteArray());
  return { family: bytes.length === 4 ? AF_INET : AF_INET6, bytes };
}

/**
 * Adds an address to a link, or keeps it. The swarm allocates unique addresses: without duplicate address
 * detection they work at once.
 */
export async function setAddress(netlink: Netlink, index: number, cidr: string): Promise<void> {
  await netlink.request({
    what: `add address ${cidr}`,
    type: RTM_NEWADDR,
    flags: NLM_F_CREATE | NLM_F_REPLACE,
    parts: encodeLinkAddress(index, cidr),
  });
}

export async function removeAddress(netlink: Netlink, index: number, cidr: string): Promise<void> {
  const parts = encodeLinkAddress(index, cidr);
  await netlink.request({ what: `delete address ${cidr}`, type: RTM_DELADDR, parts });
}

function encodeLinkAddress(index: number, cidr: string): Buffer[] {
  const [address = '', prefix] = cidr.split('/');
  const { family, bytes } = encodeAddress(address);
  const flags = family === AF_INET6 ? IFA_F_NODAD : 0;
  return [
    u8(family, Number(prefix ?? bytes.length * 8), flags, 0),
    u32(index),
    attribute(IFA_LOCAL, bytes),
    attribute(IFA_ADDRESS, bytes),
  ];
}

export function decodeAddress(bytes: Buffer): string {
  return ipaddr.fromByteArray([...bytes]).toString();
}

async function dumpAddresses(netlink: Netlink, index: number) {
  const bodies = await netlink.request({
    what: 'list addresses',
    type: RTM_GETADDR,
    flags: NLM_F_DUMP,
    parts: [u32(0, index)],
  });
  return bodies.flatMap((body) => {
    const values = decodeAttributes(body, IFADDRMSG_BYTES);
    const bytes = values.get(IFA_LOCAL) ?? values.get(IFA_ADDRESS);
    return bytes === undefined ? [] : { index: body.readUInt32LE(4), bytes, prefix: body[1] };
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
