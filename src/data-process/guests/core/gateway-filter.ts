import { withoutPrefix } from '../../../base/ip-address.ts';
import {
  ETHERNET_TYPE_OFFSET,
  ETHERTYPE_ARP,
  ETHERTYPE_IPV4,
  ETHERTYPE_IPV6,
} from '../../../dataplane/wire/ethernet.ts';
import { PROTOCOL_UDP } from '../../../dataplane/wire/ipv4.ts';
import { PROTOCOL_ICMPV6 } from '../../../dataplane/wire/ipv6.ts';
import { NEIGHBOR_SOLICITATION } from '../../../dataplane/wire/ndp.ts';
import { ACCEPT, BPF, DROP, type Instruction } from '../../../dataplane/wire/socket-filters.ts';
import { GATEWAY_MAC } from '../model/guest.ts';
import { DHCP_PORTS, encodeIp } from '../wire/dhcp.ts';

/** Offsets in an Ethernet frame without IP options or extension headers. */
const AT = {
  arpTarget: 38,
  ipv4Protocol: 23,
  ipv4Destination: 30,
  udpDestination: 36,
  ipv6Next: 20,
  icmpv6Type: 54,
  ndpTarget: 62,
};

type Condition = readonly [load: number, offset: number, value: number];

const hasType = (type: number): Condition => [BPF.LOAD_HALF, ETHERNET_TYPE_OFFSET, type];

const hasBytes = (offset: number, bytes: Buffer): Condition[] =>
  Array.from({ length: bytes.length / 2 }, (_, i) => [
    BPF.LOAD_HALF,
    offset + 2 * i,
    bytes.readUInt16BE(2 * i),
  ]);

/** Continues after its last instruction unless all conditions hold. */
function acceptIf(conditions: readonly Condition[]): Instruction[] {
  const tests = conditions.flatMap(([load, offset, value], i): Instruction[] => [
    [load, 0, 0, offset],
    [BPF.JUMP_IF_EQUAL, 0, 2 * (conditions.length - i) - 1, value],
  ]);
  return [...tests, ACCEPT];
}

function resolves(address: string): Condition[] {
  if (!address.includes(':'))
    return [hasType(ETHERTYPE_ARP), ...hasBytes(AT.arpTarget, encodeIp(address))];
  return [
    hasType(ETHERTYPE_IPV6),
    [BPF.LOAD_BYTE, AT.ipv6Next, PROTOCOL_ICMPV6],
    [BPF.LOAD_BYTE, AT.icmpv6Type, NEIGHBOR_SOLICITATION],
    ...hasBytes(AT.ndpTarget, encodeIp(address)),
  ];
}

/** Matches a guest's frames for its gateway: those to its MAC, ARP and ND for its addresses, and DHCP broadcasts. */
export function buildGatewayFilter(gateways: readonly string[]): Instruction[] {
  return [
    ...acceptIf(hasBytes(0, Buffer.from(GATEWAY_MAC.replaceAll(':', ''), 'hex'))),
    ...gateways.map(withoutPrefix).map(resolves).flatMap(acceptIf),
    ...acceptIf([
      hasType(ETHERTYPE_IPV4),
      [BPF.LOAD_WORD, AT.ipv4Destination, 0xffff_ffff],
      [BPF.LOAD_BYTE, AT.ipv4Protocol, PROTOCOL_UDP],
      [BPF.LOAD_HALF, AT.udpDestination, DHCP_PORTS.server],
    ]),
    DROP,
  ];
}
