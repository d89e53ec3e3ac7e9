/** DHCP messages (RFC 2131 §2) and options (RFC 2132), as far as a server with one fixed lease needs them. */
import ipaddr from 'ipaddr.js';

export const DHCP_PORTS = { server: 67, client: 68 };
export const DHCP_TYPE = { DISCOVER: 1, OFFER: 2, REQUEST: 3, ACK: 5, NAK: 6, INFORM: 8 };
export const DHCP_OPTION = {
  PAD: 0,
  NETMASK: 1,
  ROUTER: 3,
  DNS: 6,
  HOSTNAME: 12,
  DOMAIN: 15,
  MTU: 26,
  REQUESTED_ADDRESS: 50,
  LEASE_TIME: 51,
  TYPE: 53,
  SERVER: 54,
  RENEWAL_TIME: 58,
  VENDOR_CLASS: 60,
  CLIENT_ID: 61,
  ROUTES: 121,
  END: 255,
};
export const NO_ADDRESS = '0.0.0.0';

const AT = {
  xid: 4,
  secs: 8,
  flags: 10,
  ciaddr: 12,
  yiaddr: 16,
  chaddr: 28,
  cookie: 236,
  options: 240,
};
/** `op`, `htype` and `hlen` for Ethernet. */
const REQUEST_HEAD = 0x01_01_06;
const REPLY_HEAD = 0x02_01_06;
const COOKIE = 0x6382_5363;
const OPTION_BYTES_MAX = 255;
/** Some clients drop shorter messages (RFC 1542 §2.1). */
const MESSAGE_BYTES_MIN = 300;

export type DhcpOption = readonly [code: number, value: Buffer];

export interface DhcpRequest {
  readonly bytes: Buffer;
  readonly type: number | undefined;
  readonly mac: string;
  /** `ciaddr`: set by a client that is configured already. */
  readonly clientAddress: string;
  readonly requestedAddress: string | undefined;
  readonly server: string | undefined;
  /** Names the client's program. */
  readonly vendorClass: string | undefined;
  readonly clientId: Buffer | undefined;
}

/** Returns `undefined` for a malformed message. Never throws. */
export function decodeDhcpRequest(bytes: Buffer): DhcpRequest | undefined {
  if (bytes.length < AT.options) return undefined;
  if (bytes.readUIntBE(0, 3) !== REQUEST_HEAD || bytes.readUInt32BE(AT.cookie) !== COOKIE)
    return undefined;
  const options = new Map<number, Buffer>();
  for (let at = AT.options; at < bytes.length && bytes[at] !== DHCP_OPTION.END;) {
    const code = bytes.readUInt8(at++);
    if (code === DHCP_OPTION.PAD) continue;
    const end = at + 1 + (bytes[at] ?? 0);
    if (end > bytes.length) return undefined;
    options.set(code, bytes.subarray(at + 1, end));
    at = end;
  }
  return {
    bytes,
    type: options.get(DHCP_OPTION.TYPE)?.[0],
    mac: bytes.toString('hex', AT.chaddr, AT.chaddr + 6).replace(/..\B/g, '$&:'),
    clientAddress: bytes.subarray(AT.ciaddr, AT.yiaddr).join('.'),
    requestedAddress: options.get(DHCP_OPTION.REQUESTED_ADDRESS)?.join('.'),
    server: options.get(DHCP_OPTION.SERVER)?.join('.'),
    vendorClass: options.get(DHCP_OPTION.VENDOR_CLASS)?.toString('latin1'),
    clientId: options.get(DHCP_OPTION.CLIENT_ID),
  };
}

export const encodeIp = (address: string) => Buffer.from(ipaddr.parse(address).toByteArray());

export function encodeNumber(value: number, length: number): Buffer {
  const bytes = Buffer.alloc(length);
  bytes.writeUIntBE(value, 0, length);
  return bytes;
}

/** A classless static route has only the significant bytes of its prefix (RFC 3442). */
export function encodeClasslessRoute(prefix: string, router: string): Buffer {
  const [address, bits] = ipaddr.parseCIDR(prefix);
  return Buffer.of(
    bits,
    ...address.toByteArray().slice(0, Math.ceil(bits / 8)),
    ...encodeIp(router),
  );
}

/** Empty options are omitted, and long ones are split (RFC 3396). */
export function encodeDhcpReply(
  { bytes, clientId }: DhcpRequest,
  type: number,
  address: string,
  options: readonly DhcpOption[],
): Buffer {
  const head = Buffer.alloc(AT.options);
  head.writeUIntBE(REPLY_HEAD, 0, 3);
  bytes.copy(head, AT.xid, AT.xid, AT.secs);
  bytes.copy(head, AT.flags, AT.flags, type === DHCP_TYPE.ACK ? AT.yiaddr : AT.ciaddr);
  bytes.copy(head, AT.chaddr, AT.chaddr, AT.chaddr + 6);
  head.set(encodeIp(address), AT.yiaddr);
  head.writeUInt32BE(COOKIE, AT.cookie);
  const parts: Buffer[] = [head, Buffer.of(DHCP_OPTION.TYPE, 1, type)];
  // RFC 6842 requires the echo of the client identifier.
  const echo: DhcpOption = [DHCP_OPTION.CLIENT_ID, clientId ?? Buffer.of()];
  for (const [code, value] of [...options, echo])
    for (let at = 0; at < value.length; at += OPTION_BYTES_MAX) {
      const part = value.subarray(at, at + OPTION_BYTES_MAX);
      parts.push(Buffer.of(code, part.length), part);
    }
  const message = Buffer.concat([...parts, Buffer.of(DHCP_OPTION.END)]);
  return Buffer.concat([message], Math.max(message.length, MESSAGE_BYTES_MIN));
}
