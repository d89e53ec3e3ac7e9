/** The kernel's table of tracked connections; linux/netfilter/nfnetlink_conntrack.h. */
import { decodeAddress } from './addresses.js';
import { attribute, decodeAttributes, NLM_F_DUMP, u8, u32 } from './message.js';
import { ignoring, type Netlink } from './socket.js';

const IPCTNL_MSG_CT_GET = 0x0101;
const IPCTNL_MSG_CT_DELETE = 0x0102;
const NFGENMSG_BYTES = 4;
const NESTED = 0x8000;
const CTA = { TUPLE_ORIG: 1, STATUS: 3, ID: 12, ZONE: 18, FILTER: 25, STATUS_MASK: 26 };
const CTA_TUPLE = { IP: 1, PROTO: 2 };
const CTA_IP = { V4_DST: 2, V6_DST: 4 };
const CTA_PROTO = { NUM: 1, DST_PORT: 3 };
const CTA_FILTER_ORIG_FLAGS = 1;
const CTA_FILTER_F_PROTO_NUM = 1 << 3;
const IPS_DST_NAT = 1 << 5;
const IPPROTO_UDP = 17;

/** A UDP flow whose destination the host translates. */
export interface DnatEntry {
  /** The destination before translation. */
  readonly address: string;
  readonly port: number;
  /** Names this entry, and no later one with the same addresses and ports. */
  readonly identity: readonly Buffer[];
}

export async function listUdpDnat(netlink: Netlink, family: number): Promise<DnatEntry[]> {
  const header = u8(family, 0, 0, 0);
  const isTranslated = u8(0, 0, 0, IPS_DST_NAT);
  const udp = attribute(CTA_TUPLE.PROTO | NESTED, attribute(CTA_PROTO.NUM, u8(IPPROTO_UDP)));
  const bodies = await netlink.request({
    what: 'list conntrack entries (module nf_conntrack_netlink)',
    type: IPCTNL_MSG_CT_GET,
    flags: NLM_F_DUMP,
    parts: [
      header,
      attribute(CTA.STATUS, isTranslated),
      attribute(CTA.STATUS_MASK, isTranslated),
      attribute(CTA.TUPLE_ORIG | NESTED, udp),
      attribute(CTA.FILTER | NESTED, attribute(CTA_FILTER_ORIG_FLAGS, u32(CTA_FILTER_F_PROTO_NUM))),
    ],
  });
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
  if (transport.get(CTA_PROTO.NUM)?.[0] !== IPPROTO_UDP || !address || !port) return undefined;
  const more = [CTA.ZONE, CTA.ID].flatMap((type) => {
    const value = entry.get(type);
    return value === undefined ? [] : attribute(type, value);
  });
  return {
    address: decodeAddress(address),
    port,
    identity: [header, attribute(CTA.TUPLE_ORIG | NESTED, original), ...more],
  };
}

export async function deleteEntry(netlink: Netlink, { identity }: DnatEntry): Promise<void> {
  await netlink
    .request({ what: 'delete a conntrack entry', type: IPCTNL_MSG_CT_DELETE, parts: identity })
    .catch(ignoring('ENOENT'));
}
