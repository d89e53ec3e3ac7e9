import { ownFd } from '../../../base/io/own-fd.ts';
import { openNetns } from '../netns.ts';
import { AF } from '../sockets.ts';
import {
  attribute,
  be16,
  decodeAttributes,
  macBytes,
  NLA_F_NESTED,
  netlinkText,
  optional,
  RTM,
  readNetlinkText,
  u8,
  u32,
} from './message.ts';
import { ignoring, type Netlink, type NetlinkRequest } from './socket.ts';

// linux/rtnetlink.h and linux/if_link.h
const IFINFOMSG_BYTES = 16;
const IFLA = {
  ADDRESS: 1,
  IFNAME: 3,
  MTU: 4,
  LINK: 5,
  MASTER: 10,
  TXQLEN: 13,
  LINKINFO: 18,
  IFALIAS: 20,
  AF_SPEC: 26,
  GROUP: 27,
  NET_NS_FD: 28,
  NUM_TX_QUEUES: 31,
  NUM_RX_QUEUES: 32,
  PROP_LIST: 52,
  ALT_IFNAME: 53,
};
const IFLA_INFO_KIND = 1;
const IFLA_INFO_DATA = 2;
const IFLA_INFO_SLAVE_DATA = 5;
const IFLA_BRPORT_ISOLATED = 33;
const IFLA_INET_CONF = 1;
const IPV4_DEVCONF_RP_FILTER = 8;
const RP_FILTER_LOOSE = 2;
const IFLA_INET6_ADDR_GEN_MODE = 8;
const IN6_ADDR_GEN_MODE_NONE = 1;
const VETH_INFO_PEER = 1;
const IFLA_VXLAN = {
  LEARNING: 7,
  PORT_RANGE: 10,
  PORT: 15,
  ZERO_CSUM6_RX: 20,
  COLLECT_METADATA: 25,
};
const IFF_UP = 1;
const IFF_RUNNING = 0x40;
/** ARPHRD_ETHER, ARPHRD_PPP, ARPHRD_RAWIP, ARPHRD_NONE. */
const FRAMINGS: Partial<Record<number, Link['framing']>> = {
  1: 'ethernet',
  512: 'ip',
  519: 'ip',
  65534: 'ip',
};

export interface Link {
  readonly index: number;
  readonly name: string;
  /** `veth`, `tun`, `vxlan`; empty for hardware. */
  readonly kind: string;
  /** The first header of a received packet. */
  readonly framing: 'ethernet' | 'ip' | 'other';
  /** `02:42:0a:00:00:02`. */
  readonly mac: string | undefined;
  readonly isUp: boolean;
  readonly hasCarrier: boolean;
  readonly mtuBytes: number;
  /** A veth has this: the index of its other end, in that end's namespace. */
  readonly peerIndex: number | undefined;
  /** Index of the bridge or bond whose port it is. */
  readonly master: number | undefined;
  readonly alias: string;
  readonly group: number;
  /** Only a vxlan device has a UDP port. */
  readonly udpPort: number | undefined;
}

/** `undefined` leaves a setting unchanged. */
export interface LinkSettings {
  readonly name: string;
  /** This applies only to a new link. By default the kernel chooses the index. */
  readonly index?: number | undefined;
  /** `02:42:0a:00:00:02`. */
  readonly mac?: string | undefined;
  readonly mtuBytes?: number | undefined;
  /** The length is in frames. */
  readonly transmitQueueLength?: number | undefined;
  /** Index of a bridge. */
  readonly master?: number | undefined;
  readonly alias?: string | undefined;
  readonly group?: number | undefined;
  readonly isUp?: boolean | undefined;
}

/** `struct ifinfomsg`. */
const header = (index = 0, isUp?: boolean) =>
  u32(0, index, isUp ? IFF_UP : 0, isUp === undefined ? 0 : IFF_UP);

function encodeSettings(settings: LinkSettings): Buffer[] {
  return [
    header(settings.index, settings.isUp),
    attribute(IFLA.IFNAME, netlinkText(settings.name)),
    ...optional(IFLA.ADDRESS, settings.mac || undefined, macBytes),
    ...optional(IFLA.MTU, settings.mtuBytes, u32),
    ...optional(IFLA.TXQLEN, settings.transmitQueueLength, u32),
    ...optional(IFLA.MASTER, settings.master, u32),
    ...optional(IFLA.IFALIAS, settings.alias || undefined, (text) => Buffer.from(text)),
    ...optional(IFLA.GROUP, settings.group, u32),
  ];
}

export const decodeLinkName = (body: Buffer) =>
  readNetlinkText(decodeAttributes(body, IFINFOMSG_BYTES).get(IFLA.IFNAME));

function decodeLink(body: Buffer): Link {
  const values = decodeAttributes(body, IFINFOMSG_BYTES);
  const info = decodeAttributes(values.get(IFLA.LINKINFO));
  const kind = readNetlinkText(info.get(IFLA_INFO_KIND));
  const vxlan = decodeAttributes(kind === 'vxlan' ? info.get(IFLA_INFO_DATA) : undefined);
  return {
    index: body.readUInt32LE(4),
    name: readNetlinkText(values.get(IFLA.IFNAME)),
    kind,
    framing: FRAMINGS[body.readUInt16LE(2)] ?? 'other',
    mac: values.get(IFLA.ADDRESS)?.toString('hex').replace(/..\B/g, '$&:'),
    isUp: (body.readUInt32LE(8) & IFF_UP) !== 0,
    hasCarrier: (body.readUInt32LE(8) & IFF_RUNNING) !== 0,
    mtuBytes: values.get(IFLA.MTU)?.readUInt32LE() ?? 0,
    peerIndex: kind === 'veth' ? values.get(IFLA.LINK)?.readUInt32LE() : undefined,
    master: values.get(IFLA.MASTER)?.readUInt32LE(),
    alias: readNetlinkText(values.get(IFLA.IFALIAS)),
    group: values.get(IFLA.GROUP)?.readUInt32LE() ?? 0,
    udpPort: vxlan.get(IFLA_VXLAN.PORT)?.readUInt16BE(),
  };
}

function linkRequest(link: string | number): NetlinkRequest {
  const parts = typeof link === 'number' ? [header(link)] : encodeSettings({ name: link });
  return { what: `find link ${link}`, type: RTM.GETLINK, parts };
}

/** @param link Name or index. @throws SysError `ENODEV` */
export async function getLink(netlink: Netlink, link: string | number): Promise<Link> {
  const [body] = await netlink.request(linkRequest(link));
  return decodeLink(body as Buffer);
}

export function findLink(netlink: Netlink, link: string | number): Promise<Link | undefined> {
  return getLink(netlink, link).catch((error) => void ignoring('ENODEV')(error));
}

/** `findLink` on this thread. */
export function queryLink(netlink: Netlink, link: string | number): Link | undefined {
  try {
    return netlink.query(linkRequest(link)).map(decodeLink)[0];
  } catch (error) {
    return void ignoring('ENODEV')(error);
  }
}

export async function listLinks(netlink: Netlink): Promise<Link[]> {
  return (await netlink.dump('list links', RTM.GETLINK, [header()])).map(decodeLink);
}

/** @param more Further attributes. */
export function setLink(netlink: Netlink, settings: LinkSettings, ...more: Buffer[]) {
  const parts = [...encodeSettings(settings), ...more];
  return netlink.change(`configure link ${settings.name}`, RTM.SETLINK, parts);
}

/** The link gets no IPv6 link-local address when it comes up. */
export async function omitLinkLocal(netlink: Netlink, name: string): Promise<void> {
  const mode = attribute(IFLA_INET6_ADDR_GEN_MODE, u8(IN6_ADDR_GEN_MODE_NONE));
  const settings = attribute(IFLA.AF_SPEC, attribute(AF.INET6, mode));
  // EAFNOSUPPORT: the kernel or the link has no IPv6.
  await setLink(netlink, { name }, settings).catch(ignoring('EAFNOSUPPORT'));
}

/** Sets the link's `rp_filter` to loose mode, which takes precedence over a strict `all.rp_filter`. */
export function loosenReversePathFilter(netlink: Netlink, name: string): Promise<void> {
  const mode = attribute(IFLA_INET_CONF, attribute(IPV4_DEVCONF_RP_FILTER, u32(RP_FILTER_LOOSE)));
  return setLink(netlink, { name }, attribute(IFLA.AF_SPEC, attribute(AF.INET, mode)));
}

/** Gives a link a second name. Does nothing if the name is taken. */
export async function addAlternativeName(
  netlink: Netlink,
  index: number,
  name: string,
): Promise<void> {
  const names = attribute(
    IFLA.PROP_LIST | NLA_F_NESTED,
    attribute(IFLA.ALT_IFNAME, netlinkText(name)),
  );
  await netlink
    .change(`add link name ${name}`, RTM.NEWLINKPROP, [header(index), names])
    .catch(ignoring('EEXIST'));
}

/** Deletes a link, if it exists. */
export async function removeLink(netlink: Netlink, name: string): Promise<void> {
  await netlink
    .change(`delete link ${name}`, RTM.DELLINK, encodeSettings({ name }))
    .catch(ignoring('ENODEV'));
}

/** Link group of `removeLinks`; unlikely to be used by others. */
const REMOVAL_GROUP = 0x5348_4f41;

/** Deletes the links that exist, in the time of one: the kernel waits once for all of a group. */
export async function removeLinks(netlink: Netlink, names: readonly string[]): Promise<void> {
  await Promise.all(
    names.map((name) => setLink(netlink, { name, group: REMOVAL_GROUP }).catch(ignoring('ENODEV'))),
  );
  const parts = [header(), attribute(IFLA.GROUP, u32(REMOVAL_GROUP))];
  await netlink.change('delete links', RTM.DELLINK, parts).catch(ignoring('ENODEV'));
}

function addLink(netlink: Netlink, name: string, head: Buffer[], kind: string, data: Buffer[]) {
  const info = [attribute(IFLA_INFO_KIND, netlinkText(kind)), attribute(IFLA_INFO_DATA, ...data)];
  const parts = [...head, attribute(IFLA.LINKINFO, ...info)];
  return netlink.create(`create ${kind} link ${name}`, RTM.NEWLINK, parts);
}

export function addBridge(netlink: Netlink, settings: LinkSettings): Promise<void> {
  return addLink(netlink, settings.name, encodeSettings(settings), 'bridge', []);
}

/** An isolated port of a bridge cannot reach its other isolated ports. */
export async function isolatePort(netlink: Netlink, name: string): Promise<void> {
  const data = attribute(IFLA_INFO_SLAVE_DATA, attribute(IFLA_BRPORT_ISOLATED, u8(1)));
  const parts = [...encodeSettings({ name }), attribute(IFLA.LINKINFO, data)];
  await netlink.change(`isolate link ${name}`, RTM.NEWLINK, parts);
}

/** @param peerNetns Namespace file; `undefined`: that of the socket. */
export async function addVeth(
  netlink: Netlink,
  end: LinkSettings,
  peer: LinkSettings,
  peerNetns: string | undefined,
): Promise<void> {
  // By default the kernel creates a queue per CPU and removes all but one, which waits for RCU.
  const queues = [attribute(IFLA.NUM_TX_QUEUES, u32(1)), attribute(IFLA.NUM_RX_QUEUES, u32(1))];
  using target = peerNetns === undefined ? undefined : ownFd(openNetns(peerNetns));
  const netns = optional(IFLA.NET_NS_FD, target?.fd, u32);
  const data = attribute(VETH_INFO_PEER, ...encodeSettings(peer), ...queues, ...netns);
  await addLink(netlink, peer.name, [...encodeSettings(end), ...queues], 'veth', [data]);
}

/** A vxlan device without tables: each packet carries its VNI and destination as metadata. */
export function addExternalVxlan(
  netlink: Netlink,
  settings: LinkSettings,
  udpPort: number,
  sourcePortMin: number,
): Promise<void> {
  return addLink(netlink, settings.name, encodeSettings(settings), 'vxlan', [
    attribute(IFLA_VXLAN.COLLECT_METADATA, u8(1)),
    attribute(IFLA_VXLAN.LEARNING, u8(0)),
    attribute(IFLA_VXLAN.ZERO_CSUM6_RX, u8(1)),
    attribute(IFLA_VXLAN.PORT, be16(udpPort)),
    attribute(IFLA_VXLAN.PORT_RANGE, be16(sourcePortMin), be16(0xffff)),
  ]);
}
