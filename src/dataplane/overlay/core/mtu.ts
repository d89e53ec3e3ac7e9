import { ENCRYPTION_OVERHEAD_BYTES } from '../../wire/encrypted.ts';
import { ETHERNET_HEADER_BYTES } from '../../wire/ethernet.ts';
import { IPV4_HEADER_BYTES } from '../../wire/ipv4.ts';
import { IPV6_HEADER_BYTES, IPV6_MTU_MIN_BYTES } from '../../wire/ipv6.ts';
import { UDP_HEADER_BYTES } from '../../wire/udp.ts';
import { VXLAN_HEADER_BYTES } from '../../wire/vxlan.ts';

const OUTER_IP_BYTES = { ipv4: IPV4_HEADER_BYTES, ipv6: IPV6_HEADER_BYTES } as const;

const OVERLAY_MTU_MIN_BYTES = 576;

/** From this underlay MTU on, the smallest MTU of an IPv6 overlay fits in every case. */
export const UNDERLAY_MTU_AMPLE_BYTES =
  IPV6_MTU_MIN_BYTES +
  ETHERNET_HEADER_BYTES +
  VXLAN_HEADER_BYTES +
  ENCRYPTION_OVERHEAD_BYTES +
  UDP_HEADER_BYTES +
  IPV6_HEADER_BYTES;

export type AddressFamily = keyof typeof OUTER_IP_BYTES;

/**
 * MTU of overlay endpoints, so that outer datagrams fit the underlay MTU; a VTEP must not fragment
 * (RFC 7348 §4.3). The overhead is 50 bytes over IPv4 and 70 over IPv6 (inner Ethernet, VXLAN, UDP,
 * outer IP), and 28 more with encryption.
 *
 * @param underlayMtuBytes IP MTU of the underlay link.
 * @param family Address family of the outer header.
 * @returns `undefined` if the result is below the 576 bytes that IPv4 hosts assume (RFC 791).
 */
export function overlayMtuBytes(
  underlayMtuBytes: number,
  family: AddressFamily,
  isEncrypted: boolean,
): number | undefined {
  const encryptionBytes = isEncrypted ? ENCRYPTION_OVERHEAD_BYTES : 0;
  const innerBytes = ETHERNET_HEADER_BYTES + VXLAN_HEADER_BYTES + encryptionBytes;
  const overheadBytes = innerBytes + UDP_HEADER_BYTES + OUTER_IP_BYTES[family];
  const mtuBytes = underlayMtuBytes - overheadBytes;
  return mtuBytes >= OVERLAY_MTU_MIN_BYTES ? mtuBytes : undefined;
}
