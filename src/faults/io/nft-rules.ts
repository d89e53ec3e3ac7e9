/**
 * Encodes the nftables counterpart of bpf/divert.c; the numbers are from linux/netfilter/nf_tables.h. It matches only
 * addresses, and leaves ports to the shaper. `nft list ruleset` shows the result.
 */
import { attribute, be16, NLM_F_CREATE, netlinkText, u8, u32 } from '../../dataplane/io/index.ts';
import type { FaultTarget } from '../wire/messages.ts';
import { EXEMPT_PRIORITY, faultAddressBytes } from '../wire/packet.ts';

const MESSAGE = { newTable: 0x0a00, newChain: 0x0a03, newRule: 0x0a06, deleteRules: 0x0a08 };
const NLM_F_APPEND = 0x800;
const NFPROTO_NETDEV = 5;
const NFT_TABLE_F_OWNER = 2;
const NF_ACCEPT = 1;
const HOOK = { ingress: 0, egress: 1 };
/** Before other chains, which would otherwise see a released packet twice. */
const HOOK_PRIORITY = -1000;
const META = { protocol: 1, priority: 2, timeNs: 30 };
const HEADER = { link: 0, network: 1 };
const OPERATOR = { '==': 0, '<=': 3, '>=': 5 };
const REGISTER = { verdict: 0, data: 1 };
const IPV4 = { etherType: 0x0800, sourceAt: 12, destinationAt: 16 };
const IPV6 = { etherType: 0x86dd, sourceAt: 8, destinationAt: 24 };
const CHAIN = netlinkText('divert');

type Prefix = Pick<FaultTarget, 'address' | 'prefixLength'>;

/** Rules are evaluated one by one. With more prefixes than this, all packets are diverted. */
const PREFIXES_MAX = 64;
export const ALL_ADDRESSES: readonly Prefix[] = [
  { address: '0.0.0.0', prefixLength: 0 },
  { address: '::', prefixLength: 0 },
];
const MULTICAST: readonly Prefix[] = [
  { address: '224.0.0.0', prefixLength: 4 },
  { address: 'ff00::', prefixLength: 8 },
];

export interface DivertTable {
  readonly name: string;
  readonly linkName: string;
  readonly tapIndex: number;
  readonly isEthernet: boolean;
  readonly isIncoming: boolean;
}

/** Encodes the attributes 1, 2, 3 and so on. Numbers are big-endian. */
const fields = (...values: readonly (number | Buffer)[]): Buffer =>
  Buffer.concat(
    values.map((value, i) =>
      attribute(i + 1, typeof value === 'number' ? u32(value).swap32() : value),
    ),
  );

const expression = (name: string, ...values: readonly (number | Buffer)[]): Buffer =>
  fields(fields(netlinkText(name), fields(...values)));

const loadMeta = (key: number) => expression('meta', REGISTER.data, key);
const load = (header: number, offset: number, bytes: number) =>
  expression('payload', REGISTER.data, header, offset, bytes);
const compare = (operator: keyof typeof OPERATOR, value: Buffer) =>
  expression('cmp', REGISTER.data, OPERATOR[operator], fields(value));
const mask = (bits: Buffer) =>
  expression(
    'bitwise',
    REGISTER.data,
    REGISTER.data,
    bits.length,
    fields(bits),
    fields(Buffer.alloc(bits.length)),
  );
const accept = () => expression('immediate', REGISTER.verdict, attribute(2, fields(NF_ACCEPT)));
const forwardTo = (index: number) => [
  expression('immediate', REGISTER.data, fields(u32(index))),
  expression('fwd', REGISTER.data),
];
const matchFamily = ({ etherType }: typeof IPV4) => [
  loadMeta(META.protocol),
  compare('==', be16(etherType)),
];

function matchPrefix({ address, prefixLength = 128 }: Prefix, isSource: boolean): Buffer[] {
  const bytes = faultAddressBytes(address);
  const family = bytes.length === 4 ? IPV4 : IPV6;
  const maskByte = (i: number) => 0xff00 >> Math.max(0, Math.min(8, prefixLength - 8 * i));
  return [
    ...matchFamily(family),
    load(HEADER.network, isSource ? family.sourceAt : family.destinationAt, bytes.length),
    mask(Buffer.from(bytes.map((_, i) => maskByte(i)))),
    compare('==', Buffer.from(bytes.map((byte, i) => byte & maskByte(i)))),
  ];
}

function matchTimeAfter(epochMs: number): Buffer[] {
  const deadline = Buffer.alloc(8);
  deadline.writeBigUInt64BE(BigInt(epochMs) * 1_000_000n);
  // Comparisons are bytewise, so the 8 bytes are first converted to network order (operation 1).
  const toNetworkOrder = expression('byteorder', REGISTER.data, REGISTER.data, 1, 8, 8);
  return [loadMeta(META.timeNs), toNetworkOrder, compare('>=', deadline)];
}

/** ICMPv6 (58) of the types 133 to 137. */
const matchNeighborDiscovery = () => [
  ...matchFamily(IPV6),
  ...[load(HEADER.network, 6, 1), compare('==', u8(58))],
  ...[load(HEADER.network, 40, 1), compare('>=', u8(133)), compare('<=', u8(137))],
];

function request({ name }: DivertTable, type: number, flags: number, ...parts: Buffer[]) {
  const header = [u8(NFPROTO_NETDEV, 0, 0, 0), fields(netlinkText(name))];
  return { what: `load table ${name}`, type, flags, parts: [...header, ...parts] };
}

/** The table belongs to the netlink socket that creates it, and the kernel deletes it when that socket closes. */
export function encodeTable(table: DivertTable) {
  const hook = table.isIncoming ? HOOK.ingress : HOOK.egress;
  return [
    request(table, MESSAGE.newTable, NLM_F_CREATE, attribute(2, u32(NFT_TABLE_F_OWNER).swap32())),
    request(
      table,
      MESSAGE.newChain,
      NLM_F_CREATE,
      attribute(3, CHAIN),
      attribute(4, fields(hook, HOOK_PRIORITY, netlinkText(table.linkName))),
    ),
  ];
}

/** Replaces the table's rules. @param leaseEndMs The wall-clock time after which they divert nothing. */
export function encodeRules(table: DivertTable, prefixes: readonly Prefix[], leaseEndMs: number) {
  const exemptions = [
    matchTimeAfter(leaseEndMs),
    [loadMeta(META.priority), compare('==', u32(EXEMPT_PRIORITY))],
    matchNeighborDiscovery(),
    ...(table.isEthernet
      ? [[load(HEADER.link, 0, 1), mask(u8(1)), compare('==', u8(1))]]
      : MULTICAST.map((prefix) => matchPrefix(prefix, false))),
  ];
  const rules = [
    ...exemptions.map((match) => [...match, accept()]),
    ...(prefixes.length > PREFIXES_MAX ? ALL_ADDRESSES : prefixes).map((prefix) => [
      ...matchPrefix(prefix, table.isIncoming),
      ...forwardTo(table.tapIndex),
    ]),
  ];
  const chain = attribute(2, CHAIN);
  return [
    request(table, MESSAGE.deleteRules, 0, chain),
    ...rules.map((rule) =>
      request(table, MESSAGE.newRule, NLM_F_CREATE | NLM_F_APPEND, chain, attribute(4, ...rule)),
    ),
  ];
}
