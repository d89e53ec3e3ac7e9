/** The kernel's table of tracked connections; linux/netfilter/nfnetlink_conntrack.h. */
import ipaddr from 'ipaddr.js';
import { PROTOCOL_TCP, PROTOCOL_UDP } from '../../wire/ipv4.ts';
import { AF } from '../sockets.ts';
import { decodeAddress } from './addresses.ts';
import { attribute, decodeAttributes, NFGENMSG_BYTES, NLA_F_NESTED, u8, u32 } from './message.ts';
import { ignoring, NETLINK_NETFILTER, type Netlink, withNetlink } from './socket.ts';

const IPCTNL_MSG_CT_GET = 0x0101;
const IPCTNL_MSG_CT_DELETE = 0x0102;
const CTA = {
  TUPLE_ORIG: 1,
  TUPLE_REPLY: 2,
  STATUS: 3,
  ID: 12,
  ZONE: 18,
  FILTER: 25,
  STATUS_MASK: 26,
};
const CTA_TUPLE = { IP: 1, PROTO: 2 };
const CTA_IP = { V4_SRC: 1, V4_DST: 2, V6_SRC: 3, V6_DST: 4 };
const CTA_PROTO = { NUM: 1, DST_PORT: 3 };
const CTA_FILTER_ORIG_FLAGS = 1;
const CTA_FILTER_F_PROTO_NUM = 1 << 3;
const IPS_SEEN_REPLY = 1 << 1;
const IPS_SRC_NAT = 1 << 4;
const IPS_DST_NAT = 1 << 5;

/** A UDP flow whose destination the host translates. */
export interface DnatEntry {
  /** The destination before translation. */
  readonly address: string;
  readonly port: number;
  /** Names this entry, and no later one with the same addresses and ports. */
  readonly identity: readonly Buffer[];
}

const listEntries = (netlink: Netlink, parts: readonly Buffer[]) =>
  netlink.dump('list conntrack entries (module nf_conntrack_netlink)', IPCTNL_MSG_CT_GET, parts);

export async function listUdpDnat(netlink: Netlink, family: number): Promise<DnatEntry[]> {
  const header = u8(family, 0, 0, 0);
  const isTranslated = u8(0, 0, 0, IPS_DST_NAT);
  const udp = attribute(CTA_TUPLE.PROTO | NLA_F_NESTED, attribute(CTA_PROTO.NUM, u8(PROTOCOL_UDP)));
  const bodies = await listEntries(netlink, [
    header,
    attribute(CTA.STATUS, isTranslated),
    attribute(CTA.STATUS_MASK, isTranslated),
    attribute(CTA.TUPLE_ORIG | NLA_F_NESTED, udp),
    attribute(
      CTA.FILTER | NLA_F_NESTED,
      attribute(CTA_FILTER_ORIG_FLAGS, u32(CTA_FILTER_F_PROTO_NUM)),
    ),
  ]);
  // Older kernels ignore these filters.
  return bodies.flatMap((body) => decodeUdpDnat(header, body) ?? []);
}

function decodeUdpDnat(header: Buffer, body: Buffer): DnatEntry | undefined {
  const entry = decodeAttributes(body, NFGENMSG_BYTES);
  const original = entry.get(CTA.TUPLE_ORIG);
  // A deletion without a tuple would empty the whole table.
  if (original === undefined || !((entry.get(CTA.STATUS)?.readUInt32BE() ?? 0) & IPS_DST_NAT))
    return undefined;
  const tuple = decodeAttributes(original);
  const addresses = decodeAttributes(tuple.get(CTA_TUPLE.IP));
  const transport = decodeAttributes(tuple.get(CTA_TUPLE.PROTO));
  const address = addresses.get(CTA_IP.V4_DST) ?? addresses.get(CTA_IP.V6_DST);
  const port = transport.get(CTA_PROTO.DST_PORT)?.readUInt16BE();
  if (transport.get(CTA_PROTO.NUM)?.[0] !== PROTOCOL_UDP || !address || !port) return undefined;
  return { address: decodeAddress(address), port, identity: identityOf(header, original, entry) };
}

function identityOf(header: Buffer, original: Buffer, entry: Map<number, Buffer>): Buffer[] {
  const more = [CTA.ZONE, CTA.ID].flatMap((type) => {
    const value = entry.get(type);
    return value === undefined ? [] : attribute(type, value);
  });
  return [header, attribute(CTA.TUPLE_ORIG | NLA_F_NESTED, original), ...more];
}

/**
 * Deletes the unanswered entries from a subnet whose source is not translated. NAT is decided for the first packet, so a
 * flow that began while the rule was missing would stay without it.
 */
export async function forgetUntranslated(subnet: string): Promise<void> {
  const range = ipaddr.parseCIDR(subnet);
  const header = u8(subnet.includes(':') ? AF.INET6 : AF.INET, 0, 0, 0);
  const mask = IPS_SEEN_REPLY | IPS_SRC_NAT;
  const forget = async (netlink: Netlink) => {
    const bodies = await listEntries(netlink, [
      header,
      attribute(CTA.STATUS, u32(0)),
      attribute(CTA.STATUS_MASK, u8(0, 0, 0, mask)),
    ]);
    for (const entry of bodies.map((body) => decodeAttributes(body, NFGENMSG_BYTES))) {
      const original = entry.get(CTA.TUPLE_ORIG);
      const addresses = decodeAttributes(decodeAttributes(original).get(CTA_TUPLE.IP));
      const source = addresses.get(CTA_IP.V4_SRC) ?? addresses.get(CTA_IP.V6_SRC);
      if (!original || !source || (entry.get(CTA.STATUS)?.readUInt32BE() ?? mask) & mask) continue;
      if (ipaddr.fromByteArray([...source]).match(range))
        await deleteEntry(netlink, identityOf(header, original, entry));
    }
  };
  await withNetlink(undefined, forget, NETLINK_NETFILTER);
}

export interface TranslatedFlow {
  readonly source: string;
  readonly destination: string;
  /** The source address after NAT. */
  readonly translated: string;
  /** The flow is TCP, and its peer has never replied. */
  readonly isUnanswered: boolean;
}

function decodeAddresses(tuple: Buffer | undefined): string[] {
  const values = decodeAttributes(decodeAttributes(tuple).get(CTA_TUPLE.IP));
  return Object.values(CTA_IP).flatMap((type) => {
    const bytes = values.get(type);
    return bytes === undefined ? [] : decodeAddress(bytes);
  });
}

/** Deletes the selected entries with source NAT, so that the current rules translate their next packet. */
export async function forgetTranslated(isStale: (flow: TranslatedFlow) => boolean): Promise<void> {
  const status = u8(0, 0, 0, IPS_SRC_NAT);
  const filter = [attribute(CTA.STATUS, status), attribute(CTA.STATUS_MASK, status)];
  const forget = async (netlink: Netlink) => {
    for (const header of [u8(AF.INET, 0, 0, 0), u8(AF.INET6, 0, 0, 0)])
      for (const body of await listEntries(netlink, [header, ...filter])) {
        const entry = decodeAttributes(body, NFGENMSG_BYTES);
        const original = entry.get(CTA.TUPLE_ORIG);
        const [source, destination] = decodeAddresses(original);
        const [, translated] = decodeAddresses(entry.get(CTA.TUPLE_REPLY));
        if (!original || !source || !destination || !translated || source === translated) continue;
        const transport = decodeAttributes(decodeAttributes(original).get(CTA_TUPLE.PROTO));
        const isUnanswered =
          transport.get(CTA_PROTO.NUM)?.[0] === PROTOCOL_TCP &&
          ((entry.get(CTA.STATUS)?.readUInt32BE() ?? 0) & IPS_SEEN_REPLY) === 0;
        if (isStale({ source, destination, translated, isUnanswered }))
          await deleteEntry(netlink, identityOf(header, original, entry));
      }
  };
  await withNetlink(undefined, forget, NETLINK_NETFILTER);
}

export async function deleteEntry(netlink: Netlink, identity: readonly Buffer[]): Promise<void> {
  await netlink
    .change('delete a conntrack entry', IPCTNL_MSG_CT_DELETE, identity)
    .catch(ignoring('ENOENT'));
}
